package fsm

import (
	"testing"

	"pgregory.net/rapid"

	"orch/fsm/appspec"
)

// drawHealthCommand draws one of the row commands that need ResilienceLevel.
func drawHealthCommand(t *rapid.T, s *State, r Row) Command {
	return oneOf[Command](t,
		MarkUnhealthy{Row: r, InRotation: oneOf(t, true, false), Reason: drawReason(t)},
		RestartUnhealthy{Row: r, Deadline: s.Stamp + 1000, Reason: drawReason(t)},
		RecordReach{Row: r, Reach: oneOf(t, 0, ReachPort, ReachHTTP)},
		ReportFailing{Row: r, Node: oneOf(t, testNodes...), Failing: oneOf(t, true, false)})
}

// clusterWithUnhealthyRow returns a cluster in which acts/1 has been healthy, and now serves although it fails.
func clusterWithUnhealthyRow(t *testing.T) *State {
	s := twoNodeCluster(t)
	s = mustApply(t, s, SetLevel{Level: ResilienceLevel, Seen: s.Applied})
	s = mustApply(t, s, SetStatus{Row: actsRow(t, s, 1).Row(), Status: true})
	return mustApply(t, s, MarkUnhealthy{Row: actsRow(t, s, 1).Row(), InRotation: true, Reason: "returned 503"})
}

func observeFirstRow(t *testing.T, s *State, phase Phase) *State {
	row := actsRow(t, s, 1)
	c := Observe{Node: row.Node, Service: "acts", Number: 1, Generation: row.Generation, Phase: phase}
	return mustApply(t, s, c)
}

func stopFirstRow(t *testing.T, s *State) *State {
	return observeFirstRow(t, mustApply(t, s, Stop{Row: actsRow(t, s, 1).Row()}), Stopped)
}

func TestUnhealthyMarkKeepsItsTimeInAndOutOfRotation(t *testing.T) {
	s := clusterWithUnhealthyRow(t)
	since := s.Stamp
	events := len(s.Events)

	for _, inRotation := range []bool{false, true} {
		s = mustApply(t, s, MarkUnhealthy{Row: actsRow(t, s, 1).Row(), InRotation: inRotation})

		row := actsRow(t, s, 1)
		if row.UnhealthySince != since || row.IsHealthy() || s.InRotation(row) != inRotation {
			t.Errorf("row = %+v, want unhealthy since %d, and in rotation: %t", row, since, inRotation)
		}
		if got := s.FailsTogether("acts"); got != inRotation {
			t.Errorf("FailsTogether = %t, want %t", got, inRotation)
		}
	}

	if len(s.Events) != events || s.Events[events-1].Kind != "unhealthy" {
		t.Errorf("events = %+v, want only one of kind unhealthy", s.Events[events-1:])
	}
}

func TestUnhealthyMarkOutlastsOnlyTimeouts(t *testing.T) {
	s := clusterWithUnhealthyRow(t)
	row := actsRow(t, s, 1)

	for _, c := range []struct {
		command Command
		want    bool
	}{
		{SetStatus{Row: row.Row(), Status: true}, false},
		{SetStatus{Row: row.Row()}, false},
		{SetStatus{Row: row.Row(), Status: true, Silent: true}, true},
		{Relaunch{Row: row.Row(), Node: row.Node, Port: row.Port}, false},
	} {
		if got := actsRow(t, mustApply(t, s, c.command), 1).isMarkedUnhealthy(); got != c.want {
			t.Errorf("IsUnhealthy after %#v = %t, want %t", c.command, got, c.want)
		}
	}
}

func TestUnhealthyCommandsNeedACurrentRunningRow(t *testing.T) {
	s := clusterWithUnhealthyRow(t)
	old := actsRow(t, s, 1).Row()

	recovered := mustApply(t, s, SetStatus{Row: old, Status: true})
	wantRefusal(t, recovered, MarkUnhealthy{Row: old}, ErrStale, "index")
	wantRefusal(t, recovered, RestartUnhealthy{Row: old}, ErrStale, "index")

	for _, ended := range []*State{mustApply(t, s, Drain{Row: old}), observeFirstRow(t, s, Stopped)} {
		row := actsRow(t, ended, 1).Row()
		wantRefusal(t, ended, MarkUnhealthy{Row: row, InRotation: true}, ErrStale, "not running")
		wantRefusal(t, ended, RestartUnhealthy{Row: row}, ErrStale, "not running")
	}
}

func TestUnhealthyRestartDrainsAndKeepsBuildAndNode(t *testing.T) {
	s := mustApply(t, clusterWithUnhealthyRow(t),
		PutService{Spec: appspec.Spec{Name: "acts", Image: "acts:2"}.WithDefaults()})
	old := actsRow(t, s, 1)
	deadline := s.Stamp + 5000

	s = mustApply(t, s, RestartUnhealthy{Row: old.Row(), Deadline: deadline, Reason: "returned 503"})
	if row := actsRow(t, s, 1); row.Desired != Draining || row.DrainDeadline != deadline {
		t.Errorf("row = %+v, want it to drain until %d", row, deadline)
	}
	if sv, _ := s.Service("acts"); sv.UnhealthyRestartAt != s.Stamp {
		t.Errorf("UnhealthyRestartAt = %d, want %d", sv.UnhealthyRestartAt, s.Stamp)
	}

	s = stopFirstRow(t, s)
	row := actsRow(t, s, 1)
	if row.Generation != old.Generation+1 || row.Build != old.Build || row.Node != old.Node {
		t.Errorf("row = %+v, want the next generation of build %d on %s", row, old.Build, old.Node)
	}
	if row.Restarts.Count != 1 || row.Failures != 1 || row.Reason != "returned 503" {
		t.Errorf("row = %+v, want one counted restart with its reason", row)
	}
	if !row.Recovering || row.isMarkedUnhealthy() {
		t.Errorf("row = %+v, want it to be recovering, without the mark", row)
	}

	s = observeFirstRow(t, s, Running)
	s = mustApply(t, s, SetStatus{Row: actsRow(t, s, 1).Row(), Status: true})
	if actsRow(t, s, 1).Recovering {
		t.Error("the row is still recovering after it has passed its check")
	}
}

func TestRenewalUpdatesARecoveringRow(t *testing.T) {
	s := clusterWithUnhealthyRow(t)
	s = stopFirstRow(t, mustApply(t, s, RestartUnhealthy{Row: actsRow(t, s, 1).Row()}))
	s = mustApply(t, s, PutService{Spec: appspec.Spec{Name: "acts", Image: "acts:2"}.WithDefaults()})
	sv, _ := s.Service("acts")

	s = stopFirstRow(t, mustApply(t, s, Renew{Row: actsRow(t, s, 1).Row(), Node: "n2", Build: sv.Newest().Build}))
	if row := actsRow(t, s, 1); row.Image != "acts:2" || row.Node != "n2" {
		t.Errorf("row = %+v, want acts:2 on n2", row)
	}
}

func TestUnhealthyRestartEndsWithAStoppedService(t *testing.T) {
	s := clusterWithUnhealthyRow(t)
	s = mustApply(t, s, RestartUnhealthy{Row: actsRow(t, s, 1).Row()})
	s = mustApply(t, s, StopService{Service: "acts", Stopped: true})

	if row, exists := stopFirstRow(t, s).Container("acts", 1); exists {
		t.Errorf("row = %+v, want none", row)
	}
}

func TestReachOnlyGrowsAndBelongsToOneBuild(t *testing.T) {
	s := mustApply(t, clusterWithUnhealthyRow(t),
		PutService{Spec: appspec.Spec{Name: "acts", Image: "acts:2"}.WithDefaults()})

	for _, c := range []struct{ seen, want Reach }{
		{ReachPort, ReachPort},
		{ReachHTTP, ReachHTTP},
		{ReachPort, ReachHTTP},
	} {
		row := actsRow(t, s, 1)
		s = mustApply(t, s, RecordReach{Row: row.Row(), Reach: c.seen})

		sv, _ := s.Service("acts")
		if got := sv.ReachOf(row.Build); got != c.want {
			t.Errorf("reach after recording %d = %d, want %d", c.seen, got, c.want)
		}
		if got := sv.ReachOf(sv.Newest().Build); got != 0 {
			t.Errorf("reach of another build = %d, want 0", got)
		}
	}

	for _, invalid := range []Reach{0, ReachHTTP + 1} {
		wantRefusal(t, s, RecordReach{Row: actsRow(t, s, 1).Row(), Reach: invalid}, ErrOutOfRange, "invalid reach")
	}
}
