package status

import (
	"testing"
	"time"

	"orch/agent/api"
	"orch/fsm"
	"orch/fsm/appspec"
)

// changingService is a state with one service, whose only container has just started.
type changingService struct {
	*fsm.State
	service *fsm.Service
	row     *fsm.Container
}

func newChangingService() changingService {
	const now = 1e12
	spec := appspec.Spec{Name: "web", Image: "web:1", Project: "shop",
		Volumes: []appspec.Volume{{Name: "data", Target: "/data", Scope: appspec.ScopeCluster}}}.WithDefaults()
	v := &fsm.State{
		Level: fsm.NewestLevel, Stamp: now,
		Nodes:   []fsm.Node{{ID: "n1", Status: fsm.NodeAlive}},
		Volumes: []fsm.VolumeRecord{{Key: "data", Node: "n1"}},
		Services: []fsm.Service{{Name: "web", Spec: spec, Decision: fsm.Decision{Desired: 1},
			Revisions: []fsm.Revision{{Number: 1, Build: 1, Spec: spec, Outcome: fsm.Good}}}},
		Containers: []fsm.Container{{Service: "web", Number: 1, Build: 1, Node: "n1",
			Desired: fsm.Running, Observed: fsm.Running, Began: now}},
	}
	return changingService{v, &v.Services[0], &v.Containers[0]}
}

func TestPlannedChangeEndsWhenItFailsOrIsOverdue(t *testing.T) {
	type steps []func(changingService)
	update := func(c changingService) {
		c.service.Revisions = append(c.service.Revisions,
			fsm.Revision{Number: 2, Build: 1, Spec: c.service.Spec, At: c.Stamp, Outcome: fsm.Rolling})
	}
	afterFailure := func(c changingService) {
		c.service.Revisions[0].Outcome, c.service.Revisions[1].From = fsm.Failed, 1
	}
	pause := func(c changingService) {
		c.row.Paused = true
		c.row.Desired, c.row.DrainDeadline = fsm.Draining, c.Stamp
	}
	rollBack := func(c changingService) {
		c.Histories = []fsm.ProjectHistory{{Project: "shop", Deployments: []fsm.Deployment{{Number: 3, At: c.Stamp}},
			Rollback: fsm.DataRollback{Phase: fsm.RollbackRestoring, Running: []string{"web"}}}}
	}
	failOver := func(c changingService) {
		c.Events = []fsm.Event{{At: c.Stamp, Kind: "relaunched", Service: "web", Number: 1, Code: fsm.CauseNodeFault}}
	}
	restored := func(c changingService) { c.service.Revisions[1].DataRestored = true }
	move := func(c changingService) { c.Volumes[0].Move = fsm.VolumeMove{ID: 1, Phase: fsm.MoveFrozen} }
	stop := func(c changingService) { c.service.Stopped, c.Containers = true, nil }
	wait := func(c changingService) { c.Stamp += time.Hour.Milliseconds() }
	serve := func(c changingService) { c.row.Status = true }
	crash := func(c changingService) { c.row.Failures = 1 }
	loseNode := func(c changingService) { c.Nodes[0].Status = fsm.NodeDead }
	runOnce := func(c changingService) { c.service.Spec.RunOnce = true }

	for name, test := range map[string]struct {
		steps steps
		want  api.PlannedChange
	}{
		"start":                  {nil, api.PlannedStart},
		"failover":               {steps{failOver}, ""},
		"long run":               {steps{runOnce, wait}, api.PlannedRun},
		"stop-first update":      {steps{update}, api.PlannedUpdate},
		"start-first update":     {steps{update, serve}, ""},
		"overdue update":         {steps{update, wait}, ""},
		"crash in an update":     {steps{update, crash}, ""},
		"dead node in an update": {steps{update, loseNode}, ""},
		"automatic rollback":     {steps{update, afterFailure}, ""},
		"volume move":            {steps{move, pause}, api.PlannedVolume},
		"overdue move":           {steps{move, pause, wait}, ""},
		"unavailable volume":     {steps{pause}, ""},
		"stopped by a user":      {steps{stop}, ""},
		"rollback":               {steps{rollBack, stop}, api.PlannedRollback},
		"overdue rollback":       {steps{rollBack, stop, wait}, ""},
		"crash in a rollback":    {steps{rollBack, crash}, ""},
		"start after a rollback": {steps{update, afterFailure, restored}, api.PlannedRollback},
	} {
		c := newChangingService()
		for _, step := range test.steps {
			step(c)
		}
		services, _ := describeServices(c.State, c.Stamp)
		if got := services[0].Planned; got != test.want {
			t.Errorf("%s: planned = %q, want %q", name, got, test.want)
		}
	}
}
