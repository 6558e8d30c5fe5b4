package fsm

import (
	"errors"
	"testing"

	"orch/fsm/appspec"
)

func impairmentSamples() map[string]Command {
	row := Row{Service: "web", Number: 1, Generation: 2, Seen: 9}

	return map[string]Command{
		"175-set-node-impaired": SetNodeImpaired{Node: "n1", Impaired: true, SilentSince: 7, Reason: "its engine hangs"},
		"176-skip-stop":         SkipStop{Row: row, Reason: "it may still run"},

		"159-restart-unhealthy-level-22-node": RestartUnhealthy{Row: row, Deadline: 7, Node: "n2"},
	}
}

func impairmentSnapshot() *State {
	s := maxInFlightSnapshot()
	s.Services[0].FailedAlone = Unfit{Node: "n1", Build: 1, At: 5}
	s.Nodes = []Node{{ID: "n1", Status: NodeAlive, Impaired: true, SilentSince: 7}}
	s.Containers = []Container{{Service: "web", Number: 1, Generation: 1, Node: "n1", Port: 8000, Build: 1,
		Desired: Stopped, Observed: Running, StopSkipped: true}}
	return s
}

func beatRow(s *State) Container {
	row, _ := s.Container("beat", 1)
	return row
}

func observeBeat(t *testing.T, s *State, phase Phase) *State {
	row := beatRow(s)
	return mustApply(t, s, Observe{Node: row.Node, Service: "beat", Number: 1, Generation: row.Generation, Phase: phase})
}

func TestImpairmentOutlastsRegistration(t *testing.T) {
	s := clusterWithBeat(t, appspec.SpecMarks{})
	mark := SetNodeImpaired{Node: "n1", Impaired: true, SilentSince: 7}
	s = mustApply(t, s, mark)

	if again := mustApply(t, s, mark); len(again.Events) != len(s.Events) {
		t.Error("the same mark added another event")
	}

	n, _ := s.Node("n1")
	s = mustApply(t, s, PutNode{Node: Node{ID: "n1", RaftAddr: n.RaftAddr, APIAddr: n.APIAddr, Version: "newer"}})
	if n, _ = s.Node("n1"); !n.Impaired || n.SilentSince != 7 {
		t.Errorf("node = %+v, want it still impaired and silent", n)
	}
}

func TestSkippedRowStaysUntilItHasStopped(t *testing.T) {
	s := observeBeat(t, clusterWithBeat(t, appspec.SpecMarks{}), Running)

	if _, _, err := Apply(s, s.Applied+1, 1, s.Stamp, SkipStop{Row: beatRow(s).Row()}); !errors.Is(err, ErrStale) {
		t.Fatalf("skipping the stop of a running row: %v, want ErrStale", err)
	}

	s = mustApply(t, s, Renew{Row: beatRow(s).Row(), Node: "n1", Build: beatRow(s).Build})
	s = mustApply(t, s, Stop{Row: beatRow(s).Row()})
	s = mustApply(t, s, SkipStop{Row: beatRow(s).Row()})
	s = mustApply(t, s, StopService{Service: "beat", Stopped: true})

	if sv, _ := s.Service("beat"); !beatRow(s).StopSkipped || s.ServiceAtRest(sv) {
		t.Fatalf("row = %+v, want it kept, so that its service is not at rest", beatRow(s))
	}

	s = mustApply(t, s, StopService{Service: "beat"})
	if s = observeBeat(t, s, Stopped); len(s.Rows("beat")) != 0 {
		t.Errorf("rows = %+v, want the skipped one removed instead of restarted", s.Rows("beat"))
	}
}

func TestUnhealthyRowRestartsOnAnotherNode(t *testing.T) {
	s := observeBeat(t, clusterWithBeat(t, appspec.SpecMarks{}), Running)

	s = mustApply(t, s, RestartUnhealthy{Row: beatRow(s).Row(), Node: "n2"})
	s = observeBeat(t, s, Stopped)

	sv, _ := s.Service("beat")
	row := beatRow(s)
	if row.Node != "n2" || row.Port != 8100 || row.Restarts.Count != 1 || sv.FailedAlone.Node != "n1" {
		t.Errorf("row = %+v, failed alone on %q; want one restart, on n2 at port 8100", row, sv.FailedAlone.Node)
	}
}
