package control

import (
	"strings"
	"testing"

	"orch/fsm"
	"orch/fsm/appspec"
)

func TestDrainRemainderEndsOnlyWhenTheDataHasMoved(t *testing.T) {
	for _, stopped := range []bool{false, true} {
		m := newVolumeModel(t, false, dataSpec("db", appspec.ScopeCluster, 1, "data"))
		m.runUntil("it runs", m.settled)
		source, _ := m.s.Volume("data")
		if stopped { // no container shows that the node is still needed
			m.tryApply(fsm.StopService{Service: "db", Stopped: true})
			m.runUntil("it has stopped", func() bool { return len(m.s.Containers) == 0 })
		}
		m.drain(source.Node, false)
		remainder := func() string {
			n, _ := m.s.Node(source.Node)
			return DrainRemainder(m.s, n)
		}
		if got := remainder(); !strings.Contains(got, "copied first") {
			t.Errorf("stopped = %v: remainder at the start = %q, want it to name the copy", stopped, got)
		}
		m.runUntil("nothing remains", func() bool { return remainder() == "" })
		if now, _ := m.s.Volume("data"); now.Node == source.Node || now.Moving() || len(m.s.RowsOn(source.Node)) > 0 {
			t.Errorf("stopped = %v: nothing remains on %s, but:\n%s", stopped, source.Node, m.dump())
		}
	}
}

// The node has no container, so only the command shows that it is still needed.
func TestDrainRemainderNamesARunningMigration(t *testing.T) {
	web := dataSpec("web", "", 1)
	web.Before = []string{"migrate"}
	m := newVolumeModel(t, false, web)
	sv, _ := m.s.Service("web")
	if !m.tryApply(fsm.BeginTask{Service: "web", Build: sv.Newest().Build, Node: "a"}) {
		t.Fatalf("the command did not begin:\n%s", m.dump())
	}
	m.drain("a", false)
	n, _ := m.s.Node("a")
	if got, want := DrainRemainder(m.s, n), "the before command of web is running"; got != want {
		t.Errorf("remainder = %q, want %q", got, want)
	}
	m.runUntil("nothing remains", func() bool { return DrainRemainder(m.s, n) == "" })
}
