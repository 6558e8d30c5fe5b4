package volumedir

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"orch/fsm"
)

// beginRestore begins to restore a backup with the content "backup", and stages it.
func (c *cluster) beginRestore(target Store) fsm.VolumeRestore {
	c.apply(fsm.SetLevel{Level: fsm.BackupLevel, Seen: c.v.Applied})
	c.apply(fsm.BeginRestore{Request: fmt.Sprint(c.v.Applied), Node: target.Node,
		Volumes: []fsm.RestoredVolume{{Key: "data", Epoch: c.record().Epoch, From: fsm.RestoreSource{Key: "data", Backup: "4f1c"}}}})
	r, _ := c.v.RestoreOf("data")
	c.write(target.Staged(r.Incoming(), "data"), "backup")
	return r
}

func (c *cluster) restore(target Store) {
	r := c.beginRestore(target)
	c.apply(fsm.ReportRestore{ID: r.ID, Node: r.Node})
	c.apply(fsm.FreezeRestore{ID: r.ID})
	c.apply(fsm.FinishRestore{ID: r.ID, Node: r.Node})
	c.must(target.Sweep(c.v, time.Now()))
	c.sync(target)
	if got := content(target.Path("data")); got != "backup" || c.record().State != fsm.VolumeReady {
		c.t.Fatalf("content = %q and record = %+v, want the backup in place", got, c.record())
	}
}

func TestRestoreKeepsReplacedDataForADay(t *testing.T) {
	c := newCluster(t)
	c.restore(c.n1)
	for i, want := range [][]string{{"first"}, nil} {
		c.must(c.n1.Sweep(c.v, time.Now().Add(KeepReplaced-time.Hour+time.Duration(i)*2*time.Hour)))
		if got := c.setAside(c.n1); !slices.Equal(got, want) {
			t.Errorf("sweep %d left %q, want %q", i, got, want)
		}
	}
}

// The owner returns after a second restore, which has replaced a later epoch than its own.
func TestDataOfLostOwnerAreSetAsideForever(t *testing.T) {
	c := newCluster(t)
	c.apply(fsm.SetNodeStatus{ID: "n1", Seen: c.v.Applied, Status: fsm.NodeDead})
	c.restore(c.n2)
	c.restore(c.n2)
	c.apply(fsm.SetNodeStatus{ID: "n1", Seen: c.v.Applied, Status: fsm.NodeAlive})
	if err := c.n1.Prepare(c.v, dbSpec, 1); err == nil {
		t.Error("the old owner may mount its directory")
	}
	c.sync(c.n1)
	c.must(c.n1.Sweep(c.v, time.Now().Add(365*KeepReplaced)))
	if got := c.setAside(c.n1); !slices.Equal(got, []string{"first"}) || dirExists(c.n1.Path("data")) {
		t.Errorf("set aside = %q, want the old directory there and only there", got)
	}
}

func TestStagedRestoreIsDeletedOnlyAfterItsEnd(t *testing.T) {
	c := newCluster(t)
	r := c.beginRestore(c.n2)
	c.must(c.n2.Sweep(c.v, time.Now().Add(2*KeepReplaced)))
	if !dirExists(c.n2.Staged(r.Incoming(), "data")) {
		t.Fatal("the data of an active restore were deleted")
	}
	c.apply(fsm.AbortRestore{ID: r.ID, Reason: "cancelled"})
	c.must(c.n2.Sweep(c.v, time.Now()))
	if dirExists(c.n2.Staging(r.Incoming())) || c.n1.Prepare(c.v, dbSpec, 1) != nil {
		t.Error("a cancelled restore left its data, or keeps the volume from being mounted")
	}
}
