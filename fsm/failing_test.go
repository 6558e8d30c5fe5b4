package fsm

import (
	"errors"
	"testing"

	"orch/fsm/appspec"
)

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
