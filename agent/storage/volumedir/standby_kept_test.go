package volumedir

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"orch/fsm"
)

// newClusterWithTwoCopies returns a cluster in which n2 has the copies "older" and "last".
func newClusterWithTwoCopies(t *testing.T) *cluster {
	c := newBackupCluster(t)
	c.apply(fsm.SetLevel{Level: fsm.SafeDefaultsLevel, Seen: c.v.Applied})
	c.copyTo(c.n2, "older")
	c.copyTo(c.n2, "last")
	return c
}

// abandonLostData lets the volume continue on n1 with other files.
func (c *cluster) abandonLostData() {
	c.must(os.RemoveAll(c.n1.Path("data")))
	c.sync(c.n1)
	c.apply(fsm.MoveVolume{Key: "data", Seen: c.v.Applied, To: "n1", Abandon: true, By: "ann"})
	c.write(c.n1.Path("data"), "new")
	c.sync(c.n1)
}

func (c *cluster) wantKeptCopies(want ...string) {
	c.t.Helper()
	c.must(c.n2.Sweep(c.v, time.Now().Add(365*KeepReplaced)))
	if got := slices.Sorted(slices.Values(c.setAside(c.n2))); !slices.Equal(got, want) {
		c.t.Errorf("copies that n2 has set aside = %q, want %q", got, want)
	}
}

func TestLaterCopiesDoNotOverwriteTheLastSourceOfSomeData(t *testing.T) {
	for name, lose := range map[string]func(*cluster){
		"abandoned": (*cluster).abandonLostData,
		"damaged": func(c *cluster) {
			c.apply(fsm.ReportStandbyDamage{Key: "data", Node: "n2", Slot: 1, Reason: "rot", InRestore: true})
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := newClusterWithTwoCopies(t)
			lose(c)
			for range 4 {
				c.must(c.n2.KeepStandby("c1", c.backupRecord()))
				c.copyTo(c.n2, "new")
			}
			c.wantKeptCopies("last", "older")
		})
	}
}

func TestKeptCopyIsWhereItsEventSays(t *testing.T) {
	c := newClusterWithTwoCopies(t)
	last := c.backupRecord().Standby
	c.abandonLostData()
	c.wantKeptCopies("older") // the last good copy can still be restored

	held, err := c.n2.ReadStandby("c1", "data", last)
	c.must(err)
	c.copyTo(c.n1, "new") // n2 no longer has to hold any copy
	if err := c.n2.KeepStandby("c1", c.backupRecord()); !errors.Is(err, ErrBusy) {
		t.Errorf("error while the copy is read = %v, want %v", err, ErrBusy)
	}
	c.wantKeptCopies("older")
	held.Release()
	c.wantKeptCopies("last", "older")

	event := c.v.Events[slices.IndexFunc(c.v.Events, func(e fsm.Event) bool { return e.Kind == "standby-kept" })]
	pattern := strings.Fields(event.Reason[strings.Index(event.Reason, previousDir):])[0]
	if dirs, _ := filepath.Glob(filepath.Join(c.n2.Dir, pattern)); len(dirs) != 1 || content(dirs[0]) != "last" {
		t.Errorf("%q leads to %q, want the last copy", event.Reason, dirs)
	}
}
