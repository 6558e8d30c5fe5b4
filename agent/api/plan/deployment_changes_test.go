package plan

import (
	"fmt"
	"testing"

	"orch/agent/api/plan/shoptest"
	"orch/fsm"
	"orch/fsm/appspec"
)

func TestImageChange(t *testing.T) {
	for _, c := range []struct{ from, to, want string }{
		{"miniflux/miniflux:2.2.6", "miniflux/miniflux:2.3.0", "2.2.6 -> 2.3.0"},
		{"example.com:5000/app", "example.com:5000/app:2", "latest -> 2"},
		{"redis:7", "valkey:8", "redis:7 -> valkey:8"},
		{"app:1", "app:1@sha256:0123456789abcdef", "1 -> 1@0123456789ab"},
		{"app:1", "app:1", ""},
	} {
		got := imageChange(fsm.Revision{Spec: appspec.Spec{Image: c.from}},
			fsm.Revision{Spec: appspec.Spec{Image: c.to}})
		if got != c.want {
			t.Errorf("from %s to %s: change = %q, want %q", c.from, c.to, got, c.want)
		}
	}
}

func TestHistorySaysWhatChangedAndWhatWasRolledBack(t *testing.T) {
	s := newShop(t)
	wantHistory := func(want string) {
		t.Helper()
		got := ""
		for _, d := range Deployments(s.View(), "shop", s.present()) {
			got += fmt.Sprintf("%d: %s, by %d, undo %t; ", d.Number, d.WayBack.Summary, d.RolledBackBy, d.WayBack.Undo)
		}
		s.wantInText(got, want)
	}

	s.release(2)
	s.wantInText(fmt.Sprint(Deployments(s.View(), "shop", s.present())[0].Changes), "[web 1 -> 2 (changed env)]")

	s.Do(fsm.RollBackProject{Project: "shop", To: 1, Base: 2})
	s.Succeed("web")
	wantHistory("3: current, by 0, undo false; 2: code, by 3, undo true; 1: same code, by 0")

	s.Do(fsm.RollBackProject{Project: "shop", To: 2, Base: 3})
	s.Succeed("web")
	wantHistory("3: code, by 4, undo true; 2: same code, by 0, undo false")

	s.FailMigration(0)
	s.wantInText(fmt.Sprint(Deployments(s.View(), "shop", s.present())[0].Changes), "(undone after a failure)")
}

func TestRollbackOfNewImageOffersItsCheckpoint(t *testing.T) {
	s := newShop(t)
	s.release(2) // without a checkpoint

	request := &fsm.DeploymentRequest{Command: fsm.CommandApply, Checkpoint: s.TakeCheckpoint()}
	s.Do(fsm.PutService{Spec: shoptest.Spec("web", "web:3"), Deployment: request})
	if warning := s.planRollback(2).DataWarning; warning != "" {
		t.Errorf("before the image has started: warning = %q, want none", warning)
	}

	s.Do(fsm.Place{Service: "web", Number: 2, Node: "n1", Port: 8005, StandIn: true})
	s.Do(fsm.Observe{Node: "n1", Service: "web", Number: 2, Generation: s.View().Rows("web")[1].Generation,
		Phase: fsm.Running})
	s.wantInText(s.planRollback(2).DataWarning, "deployment 3 started a new image",
		"back; 'orchctl rollback -p shop --with-data --to 2'")

	p, err := DataRollback(s.View(), "shop", 1, nil, s.present(), parseAllow)
	s.wantInText(fmt.Sprint(p.Warnings, err), lateCheckpoint)
	s.wantInText(s.planRollback(1).DataWarning, lateCheckpoint)
	s.wantInText(Deployments(s.View(), "shop", s.present())[2].WayBack.Summary, "code and later data: "+lateCheckpoint)
}
