package control

import (
	"testing"

	"orch/fsm"
)

// No container of a revision is placed, and none is replaced by it, until its before command has
// succeeded. If the command fails, the revision is rolled back.
func TestRolloutWaitsForBeforeCommand(t *testing.T) {
	now := int64(1_000_000)
	s := testSpec(2)
	s.Before = []string{"migrate"}
	old := s
	old.Image = "acts:0"
	v := &fsm.State{
		Level: fsm.NewestLevel, Nodes: []fsm.Node{{ID: "a", Status: fsm.NodeAlive}, {ID: "b", Status: fsm.NodeAlive}},
		Services: []fsm.Service{{
			Name: "acts", Spec: s, Decision: fsm.Decision{Desired: 2},
			Revisions: []fsm.Revision{{Number: 1, Build: 1, Spec: old, Outcome: fsm.Good},
				{Number: 2, Build: 2, Spec: s, Outcome: fsm.Rolling}},
		}},
		Containers: []fsm.Container{
			{Service: "acts", Number: 1, Generation: 1, Node: "a", Port: 8000, Build: 1, Status: true, Proven: true, Desired: fsm.Running, Observed: fsm.Running},
			{Service: "acts", Number: 2, Generation: 1, Node: "b", Port: 8001, Build: 1, Status: true, Proven: true, Desired: fsm.Running, Observed: fsm.Running},
		},
	}
	task := &v.Services[0].Task
	if plan := planTasks(v, now); len(plan) != 1 || plan[0].Command.(fsm.BeginTask).Build != 2 {
		t.Errorf("plan = %+v, want the before command of build 2", plan)
	}
	for _, *task = range []fsm.Task{{}, {Build: 1, Phase: fsm.Stopped, Good: true},
		{Build: 2, Attempt: 1, Node: "a", Phase: fsm.Running}, {Build: 2, Attempt: 1, Node: "a", Phase: fsm.Stopped}} {
		if plan := planRows(v, now); len(plan) != 0 {
			t.Errorf("with %+v: %+v", *task, plan)
		}
	}
	if plan := planRollout(v, now); len(plan) != 1 || plan[0].Command.(fsm.RollBack).To != 1 {
		t.Errorf("after it failed: %+v", plan)
	}
	*task = fsm.Task{Build: 2, Attempt: 1, Node: "lost", Phase: fsm.Running}
	if plan := planTasks(v, now); len(plan) != 1 || plan[0].Command.(fsm.BeginTask).Attempt != 1 {
		t.Errorf("when its node is lost: %+v", plan)
	}
	*task = fsm.Task{Build: 2, Attempt: 2, Node: "a", Phase: fsm.Stopped, Good: true}
	if plan := planRows(v, now); len(plan) == 0 {
		t.Error("nothing was planned after the command succeeded")
	}
}

// A failed revision with no rollback target is still the desired state. If it failed for a reason
// other than its before command, that command must still run, because nothing is placed without it.
func TestFailedRevisionStillRunsBeforeCommand(t *testing.T) {
	s := testSpec(2)
	s.Before = []string{"migrate"}
	v := &fsm.State{
		Level: fsm.NewestLevel, Nodes: []fsm.Node{{ID: "a", Status: fsm.NodeAlive}},
		Services: []fsm.Service{{
			Name: "acts", Spec: s, Decision: fsm.Decision{Desired: 2},
			Revisions: []fsm.Revision{{Number: 1, Build: 1, Spec: s, Outcome: fsm.Failed}},
		}},
	}
	for name, tc := range map[string]struct {
		task   fsm.Task
		begins int
	}{
		"not started":       {fsm.Task{}, 1},
		"its node was lost": {fsm.Task{Build: 1, Attempt: 1, Node: "lost", Phase: fsm.Running}, 1},
		"it runs":           {fsm.Task{Build: 1, Attempt: 1, Node: "a", Phase: fsm.Running}, 0},
		"it is what failed": {fsm.Task{Build: 1, Attempt: 1, Node: "a", Phase: fsm.Stopped}, 0},
	} {
		v.Services[0].Task = tc.task
		if plan := planTasks(v, 1_000_000); len(plan) != tc.begins {
			t.Errorf("%s: %+v, want %d to begin", name, plan, tc.begins)
		}
	}
}
