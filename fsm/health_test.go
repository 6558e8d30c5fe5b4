package fsm

import (
	"errors"
	"testing"

	"pgregory.net/rapid"

	"orch/fsm/appspec"
)

func TestRowHealth(t *testing.T) {
	for name, tt := range map[string]struct {
		row  Container
		want RowHealth
	}{
		"placed":                        {Container{Observed: Pending}, RowStarting},
		"restarted for a failed check":  {Container{Recovering: true}, RowStarting},
		"an earlier crash's backoff":    {Container{RetryAt: 1, Since: 2}, RowStarting},
		"passes":                        {Container{Status: true}, RowHealthy},
		"passed during its backoff":     {Container{Status: true, RetryAt: 3, Since: 2}, RowHealthy},
		"reported by a node":            {Container{Status: true, FailingOn: "a"}, RowFailingRequests},
		"fails open":                    {Container{Status: true, FailingOn: "a", UnhealthySince: 1}, RowFailingCheck},
		"fails alone":                   {Container{UnhealthySince: 1}, RowFailingCheck},
		"busy":                          {Container{Status: true, Silent: 1}, RowUnresponsive},
		"failed, and then hung":         {Container{UnhealthySince: 1, Silent: 2}, RowUnresponsive},
		"hung, and then closed":         {Container{Silent: 1, Code: CauseClosedPort}, RowPortClosed},
		"crashed":                       {Container{WasHealthy: true}, RowDown},
		"exited while it was failing":   {Container{Observed: Stopped, UnhealthySince: 1}, RowDown},
		"exited, and waits to restart":  {Container{Observed: Stopped, RetryAt: 3, Since: 2}, RowBackingOff},
		"hung, and waits to be started": {Container{Silent: 1, RetryAt: 3, Since: 2}, RowBackingOff},
	} {
		if got := tt.row.Health(); got != tt.want {
			t.Errorf("%s: %q, want %q", name, got, tt.want)
		}
	}
}

func TestEveryCombinationOfFieldsHasAHealthThatAgreesWithTheRotation(t *testing.T) {
	for bits := range 1 << 8 {
		bit := func(n int) int64 { return int64(bits >> n & 1) }
		row := Container{
			Desired: Running, Observed: []Phase{Running, Stopped}[bit(0)], Status: bit(1) == 1, WasHealthy: bit(2) == 1,
			Silent: bit(3), UnhealthySince: bit(4), RetryAt: bit(5),
			FailingOn: []string{"", "a"}[bit(6)], Code: []CauseCode{"", CauseClosedPort}[bit(7)],
		}
		if row.Status && row.Observed == Stopped { // Check rejects it
			continue
		}

		switch health := row.Health(); health {
		case RowHealthy, RowFailingRequests:
			if !row.PassesCheck() {
				t.Errorf("%+v is %q, but does not pass its check", row, health)
			}
		case RowFailingCheck, RowUnresponsive:
			if row.PassesCheck() {
				t.Errorf("%+v is %q, but passes its check", row, health)
			}
		case RowStarting, RowPortClosed, RowDown, RowBackingOff:
			if row.Status {
				t.Errorf("%+v is %q, but in rotation", row, health)
			}
		default:
			t.Errorf("%+v has the unknown health %q", row, health)
		}
	}
}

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

// resilienceSamples all need ResilienceLevel.
func resilienceSamples() map[string]Command {
	row := Row{Service: "web", Number: 2, Generation: 3, Seen: 42}
	return map[string]Command{
		"05-put-service-level-21-keep-alive": PutService{Spec: appspec.Spec{Name: "web", Image: "web",
			KeepAlive: new(false)}},
		"20-renew-level-21-failing": Renew{Row: row, Node: "n1", Build: 1, Failing: true},
		"157-report-failing":        ReportFailing{Row: row, Node: "n1", Failing: true},
		"158-mark-unhealthy":        MarkUnhealthy{Row: row, InRotation: true, Reason: "returned 503"},
		"159-restart-unhealthy":     RestartUnhealthy{Row: row, Deadline: 1_700_000_000_000, Reason: "503"},
		"164-record-reach":          RecordReach{Row: row, Reach: ReachHTTP},

		"05-put-service-level-21-workers": PutService{Spec: appspec.Spec{Name: "web", Image: "web",
			Scale: appspec.Scale{Workers: 4}}},
		"09-place-level-21-build": Place{Service: "web", Number: 2, Node: "n1", Port: 8001, Build: 1},

		"165-take-turn-batch": TakeTurnBatch{Node: "n1", Epoch: 7, Entries: []TurnEntry{
			{Service: "acts", Seq: 12, Count: 300, Served: 38, Busy: 4100, Worked: 730, Ago: 2},
			{Service: "web", Seq: 13, Served: 1},
		}},
	}
}

func failingSnapshot() *State {
	spec := appspec.Spec{Name: "web", KeepAlive: new(false), Scale: appspec.Scale{Workers: 4}}
	web := Service{Name: "web", Spec: spec, FailingReplacedAt: 1_700_000_000_000, UnhealthyRestartAt: 1_700_000_000_000,
		Revisions: []Revision{{Number: 1, Build: 1, Spec: spec, Reach: ReachPort}}}
	row := Container{Service: "web", Number: 1, Generation: 1, Node: "n1", Port: 8000, Build: 1, Status: true,
		Desired: Running, Observed: Running, FailingOn: "n1", UnhealthySince: 1_700_000_000_000, Recovering: true,
		Restarts: Restarts{Count: 1, Clean: true}}
	history := ProjectHistory{Project: "shop",
		Deployments: []Deployment{{Number: 1, OtherImage: true, NextCheckpoint: 5, ImageBeforeCheckpoint: true}},
		Checkpoints: []Checkpoint{{ID: 5, BeforeMigration: true, BeforeNewImage: true}}}
	return &State{Level: ResilienceLevel, Applied: 9, Nodes: []Node{{ID: "n1", Status: NodeAlive}},
		Services: []Service{web}, Containers: []Container{row},
		Projects: []Project{{Name: "shop"}}, Histories: []ProjectHistory{history}}
}

func TestFailingMarkBelongsToItsFirstReporter(t *testing.T) {
	s := twoNodeCluster(t)
	s = mustApply(t, s, SetLevel{Level: ResilienceLevel, Seen: s.Applied})
	s = mustApply(t, s, SetStatus{Row: actsRow(t, s, 1).Row(), Status: true})
	s = mustApply(t, s, ReportFailing{Row: actsRow(t, s, 1).Row(), Node: "n2", Failing: true})
	row := actsRow(t, s, 1)
	if e := s.Events[len(s.Events)-1]; !row.IsFailing() || e.Kind != EventFailing || e.Number != 1 {
		t.Fatalf("row = %+v, event = %+v, want both to be failing", row, e)
	}

	for _, failing := range []bool{true, false} {
		c := ReportFailing{Row: row.Row(), Node: "n1", Failing: failing}
		if _, _, err := Apply(s, s.Applied+1, 1, s.Stamp, c); !errors.Is(err, ErrStale) {
			t.Errorf("%+v: %v, want ErrStale", c, err)
		}
	}

	for _, c := range []Command{
		ReportFailing{Row: row.Row(), Node: "n2"},
		Relaunch{Row: row.Row(), Node: row.Node, Port: row.Port},
		Drain{Row: row.Row()},
	} {
		if actsRow(t, mustApply(t, s, c), 1).IsFailing() {
			t.Errorf("the row is still failing after %T", c)
		}
	}
}

func checkTrialSnapshot() *State {
	spec := appspec.Spec{Name: "db", Image: "db:1", Health: appspec.Health{Host: "new.example"},
		Ready: &appspec.Probe{Path: "/primary"}}
	trial := &CheckTrial{HealthChangedBy: 1, Health: appspec.Health{Host: "old.example"},
		RolloutCheck: &appspec.Probe{Port: 8008},
		ReadyPending: true, Ready: &appspec.Probe{Path: "/ready"}}
	return &State{
		Level: DeploymentLevel, Applied: 9, Nodes: []Node{{ID: "n1", Status: NodeAlive}},
		Services: []Service{{Name: "db", Spec: spec, Revisions: []Revision{{Number: 1, Build: 1, Spec: spec, Trial: trial}}}},
		Containers: []Container{{Service: "db", Number: 1, Generation: 1, Node: "n1", Port: 8000, Desired: Running,
			Observed: Running, Build: 1, PassedChecksOf: 1, TrialFailure: "GET /primary returned 503"}},
	}
}

// The log of a released level must give the state that it gave then.
func TestChecksChangeAtOnceBelowDeploymentLevel(t *testing.T) {
	for level, want := range map[int]string{ProjectLevel: "new.example", DeploymentLevel: ""} {
		s := mustApply(t, twoNodeCluster(t), SetLevel{Level: level, Seen: 1000})
		s = mustApply(t, s, SetStatus{Row: actsRow(t, s, 1).Row(), Status: true})
		sv, _ := s.Service("acts")
		sv.Spec.Health.Host, sv.Spec.Compress = "new.example", true
		s = mustApply(t, s, PutService{Spec: sv.Spec})
		sv, _ = s.Service("acts")
		if got := sv.SpecOf(actsRow(t, s, 1)); got.Health.Host != want || !got.Compress {
			t.Errorf("level %d: host = %q and compress = %t, want %q and true", level, got.Health.Host, got.Compress, want)
		}
	}
}
