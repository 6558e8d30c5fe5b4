package plan

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"orch/agent/api/plan/shoptest"
	"orch/fsm"
	"orch/fsm/appspec"
)

const undoCommand = "'orchctl rollback -p shop --with-data --to 1' returns to the checkpoint from "

func TestFailureAdvice(t *testing.T) {
	failWeb := func(s shop) {
		s.Do(fsm.PutService{Spec: shoptest.Spec("web", "web:2")},
			fsm.RollBack{Service: "web", Left: 2, To: 1, Failed: true})
	}
	migrate := func(s shop) { s.FailMigration(s.TakeCheckpoint()) }
	for name, tt := range map[string]struct {
		act   func(shop)
		later time.Duration
		want  string
	}{
		"no failure":   {act: func(shop) {}},
		"no migration": {act: failWeb},
		"a migration": {act: migrate, later: 5 * time.Minute,
			want: "deployment 2 ran a migration, and the data were not rolled back; " + undoCommand + "5m"},
		"a retried one":         {act: func(s shop) { migrate(s); migrate(s) }, want: undoCommand},
		"no checkpoint":         {act: func(s shop) { s.FailMigration(0) }, want: "there is no checkpoint"},
		"a later one":           {act: func(s shop) { s.FailMigration(0); migrate(s) }, want: "no checkpoint"},
		"an expired checkpoint": {act: migrate, later: 8 * 24 * time.Hour, want: "is expired"},
		"a fix since": {act: func(s shop) {
			migrate(s)
			s.Do(fsm.PutService{Spec: shoptest.Spec("web", "web:3")})
			s.Succeed("web")
		}},
	} {
		s := newShop(t)
		tt.act(s)
		got := FailureAdvice(s.View(), "shop", Now{Cluster: s.View().Stamp + tt.later.Milliseconds()})
		if (got == "") != (tt.want == "") || !strings.Contains(got, tt.want) {
			t.Errorf("%s: advice = %q, want %q", name, got, tt.want)
		}
	}
}

func TestProjectRollbackPlan(t *testing.T) {
	s := newShop(t)
	if _, err := ProjectRollback(s.View(), "shop", 0, false, Now{}, parseAllow); !errors.Is(err, fsm.ErrOutOfRange) {
		t.Errorf("with one deployment: error = %v, want that there is none to return to", err)
	}
	request := &fsm.DeploymentRequest{ID: "second", Command: fsm.CommandApply, Atomic: true}
	db, _ := s.View().Service("db")
	db.Spec.Image = "db:2"
	for _, spec := range []appspec.Spec{db.Spec, shoptest.Spec("web", "web:2"), shoptest.Spec("worker", "web:2")} {
		s.Do(fsm.PutService{Spec: spec, Deployment: request})
	}
	s.Succeed("db")
	for atomic, want := range map[bool][]string{false: {"db", "web"}, true: {"web"}} {
		p, err := ProjectRollback(s.View(), "shop", 0, atomic, Now{}, parseAllow)
		var services []string
		for _, step := range p.Services {
			if services = append(services, step.Service); len(step.Changes) != 1 || step.Changes[0].Key != "image" {
				t.Errorf("changes of %s = %+v, want its image", step.Service, step.Changes)
			}
		}
		if err != nil || p.To != 1 || p.Base != 2 || !slices.Equal(services, want) ||
			!slices.Equal(p.Stop, []string{"worker"}) || !slices.Equal(p.Upgraded, []string{"db"}) {
			t.Errorf("atomic: %t: plan = %+v, %v; want %v returned, worker stopped and db named", atomic, p, err, want)
		}
	}
}

func TestRollbackPlansAfterAMigration(t *testing.T) {
	s := newShop(t)
	id := s.TakeCheckpoint()
	s.FailMigration(id)
	now := Now{Cluster: s.View().Stamp}
	p, err := ProjectRollback(s.View(), "shop", 1, false, now, parseAllow)
	if err != nil || !strings.Contains(p.DataWarning, undoCommand) {
		t.Errorf("without data: plan = %+v, %v; want a warning with the command", p, err)
	}
	p, err = DataRollback(s.View(), "shop", 1, nil, now, parseAllow)
	if err != nil || p.Idle || p.Checkpoint.ID != id || !slices.Equal(p.Volumes, []string{"data"}) ||
		len(p.Running) != 2 {
		t.Fatalf("with data: plan = %+v, %v; want volume data of checkpoint %d, and both services", p, err, id)
	}

	s.Do(fsm.BeginDataRollback{Project: "shop", To: 1, Base: 2})
	if p, err = DataRollback(s.View(), "shop", 1, nil, now, parseAllow); err != nil || !p.Idle {
		t.Errorf("a repeat: plan = %+v, %v; want it idle", p, err)
	}
	if p, err = DataRollback(s.View(), "shop", 2, nil, now, parseAllow); err != nil || !p.Cancels {
		t.Errorf("the undo: plan = %+v, %v; want it to cancel", p, err)
	}
	if _, err = ProjectRollback(s.View(), "shop", 1, false, now, parseAllow); !errors.Is(err, fsm.ErrProjectConflict) {
		t.Errorf("without data meanwhile: error = %v, want a conflict", err)
	}
	d := Deployments(s.View(), "shop", now)[0]
	if d.Progress != "stopping db, web" || !strings.HasSuffix(d.Undo, "--to 2") || d.DataAdvice != "" {
		t.Errorf("deployment = %+v, want its progress and the command that undoes it", d)
	}
}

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
