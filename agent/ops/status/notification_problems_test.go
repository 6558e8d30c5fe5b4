package status

import (
	"errors"
	"slices"
	"testing"

	"orch/agent/api"
	"orch/agent/runner/engine"
	"orch/agent/storage"
	"orch/fsm"
	"orch/fsm/appspec"
	"orch/scripts/testkit/fixture"
)

func TestObservedProblemsHaveDistinctKeys(t *testing.T) {
	v := fixture.StateWithBackup(fsm.BackupRecord{Key: "a", CopyFailure: fsm.BackupFailure{Count: 3, Reason: "no space"}})
	v.Nodes = append(v.Nodes, fsm.Node{ID: "n2", Status: fsm.NodeDead}, fsm.Node{ID: "n3", Status: fsm.NodeAlive}, fsm.Node{ID: "n4", Status: fsm.NodeLeft})
	v.Services[0].Decision.Desired = 1
	v.Services = append(v.Services, fsm.Service{Name: "stopped", Stopped: true, Spec: appspec.Spec{Private: true}, Decision: fsm.Decision{Desired: 1}})
	v.Volumes[1].Missing, v.Volumes[2].Missing = true, true
	v.Notifications.Targets = []fsm.NotifyTarget{{Name: "chat"}, {Name: "ops", Failure: fsm.DeliveryFailure{Count: 2}}}
	seen := observeProblems(v, map[string]api.NodeProblems{
		"n1": {Impaired: []api.Impairment{{What: "disk"}, {What: "restarted"}, {What: "gossip"}, {What: "CA"}}},
	}, 2)

	var keys []string
	for _, p := range seen.Problems {
		if !p.Expected {
			keys = append(keys, p.Key)
		}
		if p.Key == "disk@n1" && p.Node != "n1" {
			t.Errorf("problem = %+v, want it to belong to n1", p)
		}
	}
	slices.Sort(keys)
	want := []string{"CA", "backup:a/copy", "containers:db", "disk@n1", "node:n2", "node:n3", "notification:ops", "volume:b", "volume:c"}
	if keys = slices.Compact(keys); !slices.Equal(keys, want) {
		t.Errorf("keys = %q, want %q", keys, want)
	}
	if !slices.Equal(seen.Unreachable, []string{"n2", "n3"}) {
		t.Errorf("unreachable = %q, want n2 and n3", seen.Unreachable)
	}
}

func TestDifferentStateIsNotified(t *testing.T) {
	nodes := map[string]api.NodeProblems{}
	for id, hash := range map[string]string{"n1": "a", "n2": "b", "n3": "a"} {
		nodes[id] = api.NodeProblems{StateHashes: []api.StateHash{{Index: 5, Hash: hash}}}
	}
	if got := observeProblems(&fsm.State{}, nodes, 0).Problems; len(got) != 1 || got[0].Key != "state:n2" {
		t.Errorf("problems = %+v, want only state:n2", got)
	}
}

func TestDifferentMemberListIsNotified(t *testing.T) {
	nodes := map[string]api.NodeProblems{}
	for id, hash := range map[string]string{"n1": "a", "n2": "b", "n3": "a"} {
		nodes[id] = api.NodeProblems{MemberList: api.MemberList{First: 5, Last: 9, Hash: hash}}
	}
	got := observeProblems(&fsm.State{}, nodes, 0).Problems
	if len(got) != 1 || got[0].Key != "members:n2" || got[0].Node != "n2" {
		t.Errorf("problems = %+v, want only members:n2", got)
	}
}

func TestCopyErrorIsNotMistakenForAnInterruption(t *testing.T) {
	for err, want := range map[error]bool{
		storage.FreezeFailure(engine.ErrNotFound):                          true,
		storage.FreezeFailure(errors.New("engine failed during the copy")): false,
	} {
		failure := fsm.BackupFailure{Count: 1, Reason: err.Error(), Code: fsm.CauseCodeOf(err)}
		got := failingBackups(fixture.StateWithBackup(fsm.BackupRecord{Key: "a", CopyFailure: failure}), 2)
		if len(got) != 1 || got[0].Expected != want {
			t.Errorf("problems after %q = %+v, want one with Expected = %v", err, got, want)
		}
	}
}

func TestInterruptedCopyIsExpectedUntilOverdue(t *testing.T) {
	for count, want := range map[int]bool{1: true, 3: false} {
		failure := fsm.BackupFailure{Count: count, Reason: storage.FreezeFailure(engine.ErrNotFound).Error()}
		got := failingBackups(fixture.StateWithBackup(fsm.BackupRecord{Key: "a", CopyFailure: failure}), 2)
		if len(got) != 1 || got[0].Expected != want {
			t.Errorf("problems after %d interruptions = %+v, want one with Expected = %v", count, got, want)
		}
	}
}

// The key is that of the notification for the event, which thus stays open.
func TestFailingContainerIsAProblem(t *testing.T) {
	v := &fsm.State{Containers: []fsm.Container{{Service: "shop", Number: 2, Desired: fsm.Running, FailingOn: "n1"}}}
	if got := observeProblems(v, nil, 0).Problems; len(got) != 1 || got[0].Key != "service:shop/2" {
		t.Errorf("problems = %+v, want service:shop/2", got)
	}
}
