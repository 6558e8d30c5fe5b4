package plan

import (
	"fmt"
	"strings"
	"testing"

	"orch/agent/api/plan/shoptest"
	"orch/fsm"
	"orch/fsm/appspec"
)

func (s shop) present() Now { return Now{Cluster: s.View().Stamp} }

// release rolls out a version of web, which sets the variable URL.
func (s shop) release(version int) {
	s.T.Helper()
	spec := shoptest.Spec("web", fmt.Sprint("web:", version))
	spec.Env = map[string]string{"URL": fmt.Sprint(version)}
	s.Do(fsm.PutService{Spec: spec})
	s.Succeed("web")
}

func (s shop) wantInText(text string, parts ...string) {
	s.T.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			s.T.Errorf("no %q in %q", part, text)
		}
	}
}

func (s shop) planRollback(to uint64) ProjectRollbackPlan {
	s.T.Helper()
	p, err := ProjectRollback(s.View(), "shop", to, false, s.present(), parseAllow)
	if err != nil {
		s.T.Fatal(err)
	}
	return p
}

func TestPartialCheckpointIsShownOnlyBesideWhatItLacks(t *testing.T) {
	s := newShop(t, shoptest.Spec("web", "web:1"),
		shoptest.Spec("uploads", "files:1", appspec.Volume{Name: "data", Backup: &appspec.Backup{}}),
		shoptest.Spec("db", "db:1", appspec.Volume{Name: "rows", Backup: &appspec.Backup{Dump: []string{"dump"}}}),
		shoptest.Spec("cache", "cache:1", appspec.Volume{Name: "keys",
			Backup: &appspec.Backup{Checkpoint: appspec.CheckpointOff}}))
	s.FailMigration(s.TakeCheckpoint())
	s.FailMigration(s.TakeCheckpoint())

	const gaps = "without volume rows and volume keys (checkpoint: off)"
	const offer = gaps + ", 'orchctl rollback -p shop --with-data --to 1 --volume data' returns"
	list := Deployments(s.View(), "shop", s.present())
	s.wantInText(list[0].DataAdvice, "is partial", offer, gaps+", --to 2 instead")
	s.wantInText(list[1].CheckpointLacks, "volume rows")
	s.wantInText(list[2].WayBack.Summary, "code and part of the data: "+gaps)
	s.wantInText(s.planRollback(1).DataWarning, "deployment 2 ran a migration in web ", "s ago (and 1 more since)", offer)

	p, err := DataRollback(s.View(), "shop", 1, []string{"data"}, s.present(), parseAllow)
	if got := fmt.Sprint(p.MissingVolumes, p.ExcludedVolumes, err); got != "[rows] [keys] <nil>" {
		t.Errorf("missing volumes, excluded ones and error = %s, want rows and keys", got)
	}
}

func TestHistorySaysWhyDataCannotReturn(t *testing.T) {
	s := newShop(t)
	s.release(2)
	if got := Deployments(s.View(), "shop", s.present())[1].WayBack.Summary; got != "code" {
		t.Errorf("without a migration: way back = %q, want code", got)
	}
	s.FailMigration(0)
	s.wantInText(Deployments(s.View(), "shop", s.present())[1].WayBack.Summary,
		"code only: a migration ran with no checkpoint before it")
}

func TestPlanWarnsOfADeploymentThatWasRolledBack(t *testing.T) {
	for _, rollback := range []fsm.Command{
		fsm.RollBackProject{Project: "shop", To: 2, Base: 3},
		fsm.RollBack{Service: "web", Left: 3, To: 2},
	} {
		s := newShop(t)
		s.release(2)
		s.release(3)
		s.Do(rollback)
		s.Succeed("web")
		s.wantInText(fmt.Sprint(s.planRollback(0).Warnings), "deployment 3 was rolled back by deployment 4", "--to 1")
		if p := s.planRollback(1); len(p.Warnings) > 0 {
			t.Errorf("after %T: warnings = %q, want none for deployment 1", rollback, p.Warnings)
		}
	}
}

func TestPlanWarnsThatVariablesStay(t *testing.T) {
	s := newShop(t)
	s.release(2)
	s.Do(fsm.SetEnv{Services: []fsm.ServiceEnv{{Service: "web", Base: 2, Values: map[string]string{"URL": "sealed"}}}})
	s.Succeed("web")
	p := s.planRollback(0)
	s.wantInText(fmt.Sprint(p.Warnings), "(deployment 3)", "'orchctl env rollback -p shop'")
	if changes := p.Services[0].Changes; len(changes) != 1 || changes[0].Key != "image" {
		t.Errorf("changes = %+v, want only the image, because URL stays", changes)
	}
	s.release(3)
	if p := s.planRollback(0); len(p.Warnings) > 0 {
		t.Errorf("after another release: warnings = %q, want none", p.Warnings)
	}
}

func TestOnlyAServicesRollbackWarnsOfRestoredData(t *testing.T) {
	s := newShop(t)
	s.FailMigration(s.TakeCheckpoint())
	s.release(3)
	web, _ := s.View().Service("web")
	web.Revisions[len(web.Revisions)-1].DataRestored = true

	alone, _ := Rollback(s.View(), web, 1, parseAllow)
	s.wantInText(alone.Warning, "may lack that revision's migrations")
	p, err := DataRollback(s.View(), "shop", 1, nil, s.present(), parseAllow)
	if err != nil || p.Services[0].Warning != "" {
		t.Errorf("with data: plan = %+v, %v; want no warning, because the migrations are restored", p, err)
	}
}

func TestMigrationThatWasRolledBackIsNoChangeOfTheData(t *testing.T) {
	s := newShop(t)
	s.FailMigration(s.TakeCheckpoint())
	h := s.View().History("shop")
	first := h.Deployments[0]
	rollback := fsm.Deployment{Number: 3, To: 1, Undo: 2, Volumes: []string{"data"}, Services: first.Services}
	h.Deployments = append(h.Deployments, rollback)
	if change := dataChangeSince(s.View(), h, first); change != "" {
		t.Errorf("after the rollback: change = %q, want none", change)
	}
	undo := fsm.Deployment{Number: 4, To: 2, Undo: 3, Volumes: []string{"data"}, Services: first.Services}
	h.Deployments = append(h.Deployments, undo)
	s.wantInText(dataChangeSince(s.View(), h, first), "deployment 2 ran a migration")
}

func TestRollbackPastARenameIsNotAdvisedAndWarns(t *testing.T) {
	s := newShop(t)
	request := &fsm.DeploymentRequest{ID: "rename", Command: fsm.CommandApply, Checkpoint: s.TakeCheckpoint()}
	s.Do(fsm.RemoveService{Name: "web", Deployment: request},
		fsm.PutService{Spec: shoptest.Spec("app", "web:1"), Deployment: request})
	_, err := ProjectRollback(s.View(), "shop", 1, false, s.present(), parseAllow)
	if err == nil || strings.Contains(err.Error(), "--with-data") {
		t.Errorf("error = %v, want a refusal that offers no restore, because no migration has run", err)
	}
	p, _ := DataRollback(s.View(), "shop", 1, nil, s.present(), parseAllow)
	s.wantInText(fmt.Sprint(p.Warnings), "service web will be down")
}
