package control

import (
	"slices"
	"strings"
	"testing"

	"orch/fsm"
	"orch/fsm/appspec"
)

func TestNodeLeavesOnlyAfterItsOldCopyIsSetAside(t *testing.T) {
	w := newVolumeModel(t, false, dataSpec("db", appspec.ScopeCluster, 1, "db"))
	w.runUntil("it runs", w.settled)
	source := w.s.Volumes[0].Node
	report := func(node string, found ...fsm.FoundDirectory) {
		w.tryApply(fsm.ReportVolumes{Node: node, Seen: w.s.Applied, Directories: found})
	}
	leaves := func() bool {
		return slices.ContainsFunc(planVoters(w.s, nil, nil, Config{Now: func() int64 { return w.now }}), func(c membershipChange) bool { return c.kind == markLeft })
	}
	report(source, fsm.FoundDirectory{Key: "db", Epoch: w.s.Volumes[0].Epoch})
	w.setStatus(source, fsm.NodeDraining)
	w.runUntil("the volume has moved", w.settled)
	if leaves() {
		t.Fatal("the node leaves before the new owner has confirmed the data")
	}
	if !slices.ContainsFunc(Upcoming(w.s, w.now, nil), func(p Pending) bool { return strings.Contains(p.Reason, "old copy to be set aside: db") }) {
		t.Errorf("pending = %+v, want the reason why the node stays", Upcoming(w.s, w.now, nil))
	}
	report(w.s.Volumes[0].Node, fsm.FoundDirectory{Key: "db", Epoch: w.s.Volumes[0].Epoch})
	if leaves() {
		t.Fatal("the node leaves with the old copy under the volume's name")
	}
	report(source, fsm.FoundDirectory{Key: "db"}) // another directory of that name is never set aside
	if !leaves() {
		t.Errorf("the node stays without the old copy:\n%s", w.dump())
	}
}
