package plan

import (
	"errors"
	"strings"
	"testing"
	"time"

	"orch/agent/api/plan/shoptest"
	"orch/fsm"
	"orch/fsm/appspec"
)

const restoreShop = "database shop is not part of any checkpoint: 'orchctl postgres restore --database shop --at "

// attach attaches the database shop to web, as deployment 2.
func (s shop) attach() {
	s.T.Helper()
	s.Do(fsm.SetEnv{Request: "attach", Services: []fsm.ServiceEnv{{Service: "web", Base: 1,
		Values: map[string]string{"DATABASE_URL": "url"}, Attachments: map[string]appspec.Attachment{"DATABASE_URL": {
			Database: "shop", RestoreHint: "orchctl postgres restore --database shop --at {time}"}}}}})
	s.Succeed("web")
}

// failAttachedMigration returns the moment five minutes after the migration began. By the wall clock, which is
// decades from cluster time, it began at 10:00:00.9 UTC.
func (s shop) failAttachedMigration(checkpoint uint64) Now {
	s.T.Helper()
	web, _ := s.View().Service("web")
	web.Spec.Image, web.Spec.Before = "web:2", []string{"migrate"}
	s.Do(fsm.PutService{Spec: web.Spec,
		Deployment: &fsm.DeploymentRequest{Command: fsm.CommandApply, Checkpoint: checkpoint}})
	web, _ = s.View().Service("web")
	s.Do(fsm.BeginTask{Service: "web", Build: web.Newest().TaskID(), Node: "n1"})
	began := s.View().Stamp
	s.Do(fsm.EndTask{Service: "web", Build: web.Newest().TaskID(), Attempt: 1, Node: "n1"},
		fsm.RollBack{Service: "web", Left: web.Newest().Number, To: 2, Failed: true, By: "orchd"})
	return Now{Cluster: began + 300_000, Wall: time.Date(2026, 5, 1, 12, 5, 0, 9e8, time.FixedZone("", 2*3600))}
}

func wantParts(t *testing.T, what, got string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(got, part) {
			t.Errorf("%s = %q, want %q", what, got, part)
		}
	}
}

func TestAdviceForAnAttachedDatabaseWithoutVolumes(t *testing.T) {
	s := newShop(t, shoptest.Spec("web", "web:1"))
	s.attach()
	now := s.failAttachedMigration(0)
	const hint = restoreShop + "2026-05-01T09:59:59Z' returns it to before the migration, 5m ago, and sets later writes aside"
	want := "deployment 3 ran a migration, and the data were not rolled back; " + hint
	if got := FailureAdvice(s.View(), "shop", now); got != want {
		t.Errorf("advice = %q, want %q", got, want)
	}
	_, err := DataRollback(s.View(), "shop", 2, nil, now, parseAllow)
	if !errors.Is(err, fsm.ErrVolumeConflict) {
		t.Fatalf("rollback with data: error = %v, want a refusal", err)
	}
	wantParts(t, "refusal", err.Error(), "it has no volume", hint, "then 'orchctl rollback -p shop --to 2'")

	now = s.failAttachedMigration(0) // four commands later
	wantParts(t, "advice after two attempts", FailureAdvice(s.View(), "shop", now),
		restoreShop+"2026-05-01T09:59:55Z'", "a later migration instead: 2026-05-01T09:59:59Z")
}

func TestAdviceForAnAttachedDatabaseBesideACheckpoint(t *testing.T) {
	s := newShop(t)
	s.attach()
	now := s.failAttachedMigration(s.TakeCheckpoint())
	const hint = restoreShop + "2026-05-01T09:59:59Z'"
	wantParts(t, "advice", FailureAdvice(s.View(), "shop", now), hint,
		"for the volumes, 'orchctl rollback -p shop --with-data --to 2 --volume data'")
	_, err := DataRollback(s.View(), "shop", 2, nil, now, parseAllow)
	if err == nil || strings.Contains(err.Error(), "returns the code") {
		t.Fatalf("without --volume: error = %v, want a refusal that suggests no rollback without data", err)
	}
	wantParts(t, "refusal", err.Error(), "lacks database shop", "add --volume data", hint)
	if strings.Index(err.Error(), hint) > strings.Index(err.Error(), "add --volume") {
		t.Errorf("refusal = %q, want the database's restore first", err)
	}
	p, err := DataRollback(s.View(), "shop", 2, []string{"data"}, now, parseAllow)
	if err != nil {
		t.Fatal(err)
	}
	wantParts(t, "warning", p.DataWarning, hint)
}

func TestAttachedDatabaseNeedsNoRestoreWithoutAMigration(t *testing.T) {
	s := newShop(t)
	s.attach()
	s.Do(fsm.PutService{Spec: shoptest.Spec("web", "web:2"),
		Deployment: &fsm.DeploymentRequest{Command: fsm.CommandApply, Checkpoint: s.TakeCheckpoint()}})
	p, err := DataRollback(s.View(), "shop", 2, []string{"data"}, Now{Cluster: s.View().Stamp}, parseAllow)
	if err != nil {
		t.Fatal(err)
	}
	wantParts(t, "warning", p.DataWarning, "database shop", "keeps its data: no migration has run since deployment 2")
}

func TestRehearsalRefusesAnAttachedDatabase(t *testing.T) {
	s := newShop(t)
	s.attach()
	s.Do(fsm.PutPreview{Parent: "shop", Name: "r", Expires: 1 << 50, Rehearsal: true})
	spec, err := Resolve(s.View(), shoptest.Spec("web", "web:2"), ResolveOptions{})
	if err != nil {
		t.Fatal(err)
	}
	_, _, err = Rehearsal(s.View(), "shop-r", fsm.PutService{Spec: spec})
	if !errors.Is(err, ErrBadRequest) {
		t.Fatalf("error = %v, want a refusal", err)
	}
	wantParts(t, "refusal", err.Error(), "attached database shop", "apply without a rehearsal")
}

func TestStoredRestoreHintIsNeverAdvised(t *testing.T) {
	s := newShop(t, shoptest.Spec("web", "web:1"))
	attachment := appspec.Attachment{Database: "main", RestoreHint: "orchctl down -p {time} -p blog --volumes"}
	s.Do(fsm.SetEnv{Request: "attach", By: "ci", Services: []fsm.ServiceEnv{{Service: "web", Base: 1,
		Values: map[string]string{"URL": "url"}, Attachments: map[string]appspec.Attachment{"URL": attachment}}}})
	s.Succeed("web")
	now := s.failAttachedMigration(0)
	v := *s.View()
	for _, scope := range []fsm.UserScope{"", "shop"} {
		v.Trust.Users = []fsm.User{{Name: "ci", Projects: scope}}
		advice := FailureAdvice(&v, "shop", now)
		wantParts(t, "advice", advice, "'orchctl postgres restore --database main --at 2026-05-01T09:59:59Z'")
		warns := strings.Contains(advice, "a scoped user attached it")
		if strings.Contains(advice, "blog") || warns != (scope != "") {
			t.Errorf("scope %q: advice = %q, want no hint, and a warning only of a scoped user", scope, advice)
		}
	}
}
