package volumedir

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

func newBackupCluster(t *testing.T) *cluster {
	c := newCluster(t)
	c.apply(fsm.SetLevel{Level: fsm.BackupLevel, Seen: c.v.Applied})
	spec := dbSpec
	spec.Volumes = []appspec.Volume{{Name: "data", Target: "/data", Scope: appspec.ScopeCluster,
		Backup: &appspec.Backup{}}}
	c.apply(fsm.PutService{Spec: spec})
	return c
}

func (c *cluster) backupRecord() fsm.BackupRecord {
	b, _ := c.v.BackupRecord("data")
	return b
}

func (c *cluster) beginCopy(to Store) fsm.StandbyRun {
	c.apply(fsm.BeginStandby{Key: "data", Seen: c.v.Applied, To: to.Node})
	return c.backupRecord().Run
}

// copyTo makes a complete standby copy with that content.
func (c *cluster) copyTo(to Store, content string) fsm.StandbyCopy {
	c.t.Helper()
	run := c.beginCopy(to)
	slot, err := to.WriteStandby("c1", "data", run)
	c.must(err)
	defer slot.Release()
	c.must(os.MkdirAll(slot.Dir(), 0o700))
	c.must(os.WriteFile(filepath.Join(slot.Dir(), "file"), []byte(content), 0o600))
	c.must(slot.Complete(run.ID))
	for _, step := range []fsm.Command{
		fsm.ReportStandby{ID: run.ID, Node: to.Node, Copied: true}, fsm.FreezeStandby{ID: run.ID},
		fsm.ConfirmStandby{ID: run.ID, Node: "n1"}, fsm.FinishStandby{ID: run.ID, Node: to.Node, Bytes: []int64{1}},
	} {
		c.apply(step)
	}
	return c.backupRecord().Standby
}

func TestStandbyThatIsReadIsNotOverwritten(t *testing.T) {
	c := newBackupCluster(t)
	first := c.copyTo(c.n2, "first")
	held, err := c.n2.ReadStandby("c1", "data", first)
	c.must(err)
	c.copyTo(c.n2, "second")
	third := c.beginCopy(c.n2)
	if _, err := c.n2.WriteStandby("c1", "data", third); !errors.Is(err, ErrBusy) {
		t.Fatalf("error = %v, want %v", err, ErrBusy)
	}
	if content, err := os.ReadFile(filepath.Join(held.Dir(), "file")); string(content) != "first" {
		t.Errorf("held copy = %q, %v; want first", content, err)
	}
	held.Release()
	slot, err := c.n2.WriteStandby("c1", "data", third)
	c.must(err)
	slot.Release()
	if _, err := c.n2.ReadStandby("c1", "data", first); !errors.Is(err, ErrMissing) {
		t.Errorf("reading a copy that is being overwritten: error = %v, want %v", err, ErrMissing)
	}
}

func TestStandbyIsSweptOnlyWhenReplacedAndUnused(t *testing.T) {
	c := newBackupCluster(t)
	earlier := c.v
	first := c.copyTo(c.n2, "first")
	sweep := func(when string, v *fsm.State, want bool) {
		t.Helper()
		c.must(c.n2.Sweep(v, time.Now()))
		if has, err := c.n2.HasStandby("c1", "data", first); has != want || err != nil {
			t.Fatalf("%s: has the copy = %t, %v; want %t", when, has, err, want)
		}
	}
	sweep("last good copy", c.v, true)
	sweep("older state", earlier, true)
	sweep("another cluster", &fsm.State{ClusterID: "c2", Applied: 1000}, true)
	c.apply(fsm.RemoveService{Name: "db"})
	sweep("service removed", c.v, true)
	held, err := c.n2.ReadStandby("c1", "data", first)
	c.must(err)
	c.apply(fsm.RemoveVolume{Key: "data"})
	sweep("held", c.v, true)
	held.Release()
	sweep("volume removed", c.v, false)
	if left, _ := os.ReadDir(filepath.Join(c.n2.Dir, previousDir)); len(left) > 0 {
		t.Errorf("%v were not deleted", left)
	}
}
