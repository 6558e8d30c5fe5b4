package plan

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"orch/agent/api/plan/shoptest"
	"orch/fsm"
	"orch/fsm/appspec"
)

// snapshot returns a backup of this moment.
func (s shop) snapshot(id, key string) StoredSnapshot {
	return StoredSnapshot{ID: id, Key: key, At: time.UnixMilli(s.View().Stamp), Bytes: 100, Current: true}
}

func (s shop) planOpening(o OpenOptions, snapshots ...StoredSnapshot) (Opening, error) {
	o.Parent, o.Name, o.Snapshots = "shop", "b", snapshots
	return OpenBackup(s.View(), o)
}

// wantOpening looks for a text in the error, or in a summary of the plan.
func (s shop) wantOpening(want string, o OpenOptions, snapshots ...StoredSnapshot) {
	s.T.Helper()
	p, err := s.planOpening(o, snapshots...)
	var parts []string
	for _, v := range p.Volumes {
		parts = append(parts, v.Name+"="+v.From)
	}
	for _, sv := range p.Services {
		parts = append(parts, sv.Image)
		if !sv.RanThen {
			parts = append(parts, sv.Reason)
		}
	}
	s.wantInText(fmt.Sprint(parts, p.Notes, err), want)
}

func TestOpeningChoosesTheData(t *testing.T) {
	s := newShop(t, shoptest.Spec("db", "db:1", appspec.Volume{Name: "data"}),
		shoptest.Spec("web", "web:1", appspec.Volume{Name: "files"}))
	at := func(hour time.Duration) time.Time { return time.Unix(0, 0).Add(hour * time.Hour) }
	snapshots := []StoredSnapshot{
		{ID: "a1", Key: "data", At: at(1), Current: true},
		{ID: "f2", Key: "files", At: at(2), Current: true},
		{ID: "a3", Key: "data", At: at(3), Current: true},
		{ID: "a4", Key: "data", At: at(4), Current: true, Checkpoint: 4},
		{ID: "a5", Key: "data", At: at(5), Current: true, Checkpoint: 5, SetAside: true},
		{ID: "f5", Key: "files", At: at(5), Current: true, Checkpoint: 5, SetAside: true},
		{ID: "d7", Key: "data", At: at(7), Current: true, Unreported: true},
		{ID: "e6", Key: "data", At: at(6)},
		{ID: "b6", Key: "blog", At: at(6), Current: true},
	}
	both := []string{"db", "web"}
	for _, c := range []struct {
		options OpenOptions
		want    string
	}{
		{OpenOptions{}, "[data=cp-4 files=f2 db:1 web:1]"},
		{OpenOptions{At: at(3)}, "[data=a3 files=f2 db:1 web:1]"},
		{OpenOptions{At: at(1)}, "[data=a1 db:1] [volume files has no backup up to"},
		{OpenOptions{At: at(1), Services: both}, "service web: volume files has no backup up to 1970-01-01T01:00:00Z"},
		{OpenOptions{At: at(0)}, "nothing to open"},
		{OpenOptions{From: "cp-5"}, "[data=cp-5 files=cp-5 db:1 web:1]"},
		{OpenOptions{From: "a3"}, "[data=a3 db:1]"},
		{OpenOptions{From: "f2", Services: both}, "[data=a1 files=f2 db:1 web:1]"},
		{OpenOptions{From: "d7"}, "[data=d7 db:1] [backup d7 was not reported"},
		{OpenOptions{From: "a"}, "several IDs"},
		{OpenOptions{From: "e6"}, "no such backup"},
		{OpenOptions{From: "b6"}, "no such backup"},
		{OpenOptions{Services: []string{"web"}}, "[files=f2 web:1]"},
		{OpenOptions{Services: []string{"blog"}}, "no such service"},
	} {
		s.wantOpening(c.want, c.options, snapshots...)
	}
}

func TestOpeningChoosesTheRevisionOfTheData(t *testing.T) {
	s := newShop(t)
	release := func(image string, mounts ...appspec.Mount) {
		db, _ := s.View().Service("db")
		db.Spec.Image, db.Spec.Mounts = image, mounts
		s.Do(fsm.PutService{Spec: db.Spec})
		s.Succeed("db")
	}
	first := s.snapshot("a1", "data")
	release("db:2", appspec.Mount{Source: "/srv", Target: "/srv"})
	second := s.snapshot("a2", "data")
	s.wantOpening("[data=a1 db:1]", OpenOptions{}, first)
	s.wantOpening("service db: it mounts the host path /srv", OpenOptions{}, second)
	release("db:3")
	third := s.snapshot("a3", "data")
	s.wantOpening("db:3 revision 2 mounts a host path", OpenOptions{}, second)
	scoped := OpenOptions{CheckRevision: func(string, uint64) error { return errors.New("denied") }}
	s.wantOpening("db:3 revision 1 needs an unscoped user", scoped, first)
	for i := range 2 * fsm.MaxRevisions { // the first stays, because a container runs it
		release(fmt.Sprint("db:4.", i))
	}
	s.wantOpening("no revision of that time is kept", OpenOptions{}, third)
}

func TestOpeningNamesAFailedRevisionThatMayHaveRun(t *testing.T) {
	s := newShop(t)
	before := s.snapshot("a1", "data")
	db, _ := s.View().Service("db")
	db.Spec.Image = "db:2"
	s.Do(fsm.PutService{Spec: db.Spec}, fsm.EndRollout{Service: "db", Revision: 2, Outcome: fsm.Failed})
	s.wantOpening("[data=a1 db:1]", OpenOptions{}, before)
	s.wantOpening("db:1 the failed revision 2 may have", OpenOptions{}, s.snapshot("a2", "data"))
}

func TestOpeningTakesTheNamedReplica(t *testing.T) {
	s := newShop(t, shoptest.Spec("db", "db:1", appspec.Volume{Name: "data", Scope: appspec.ScopeReplica}))
	first, second := s.snapshot("a1", appspec.VolumeKey("data", 1)), s.snapshot("b2", appspec.VolumeKey("data", 2))
	first.Checkpoint, second.Checkpoint = 5, 5
	s.wantOpening(first.Key+"=cp-5 db:1] [volume "+second.Key+" is left out", OpenOptions{From: "cp-5"}, first, second)
	s.wantOpening("open it with --from b2", OpenOptions{}, first, second)
	s.wantOpening(second.Key+"=cp-5 db:1]", OpenOptions{From: "b2"}, first, second)
}

func TestOpeningRunsNothingThatChangesTheData(t *testing.T) {
	s := newShop(t)
	migrate := shoptest.Spec("migrate", "web:2", appspec.Volume{Name: "data"})
	migrate.RunOnce = true
	web := shoptest.Spec("web", "web:2", appspec.Volume{Name: "cache", Scope: appspec.ScopeNode})
	web.Before, web.Jobs = []string{"migrate"}, map[string]appspec.Job{"mail": {}}
	web.DependsOn = map[string]string{"db": appspec.ConditionHealthy, "migrate": appspec.ConditionCompleted}
	s.Do(fsm.PutService{Spec: migrate}, fsm.PutService{Spec: web})
	backup := s.snapshot("a1", "data")
	s.wantOpening("[data=a1 db:1]", OpenOptions{}, backup)
	s.wantOpening("one-time service", OpenOptions{Services: []string{"migrate"}}, backup)
	p, err := s.planOpening(OpenOptions{Services: []string{"db", "web"}}, backup)
	got := p.Puts["web"].Spec
	waitsOnlyForDB := maps.Equal(got.DependsOn, map[string]string{"shop-b-db": appspec.ConditionHealthy})
	if err != nil || len(got.Before)+len(got.Jobs) > 0 || !waitsOnlyForDB {
		t.Errorf("web = %+v, %v; want no before command or job, and only a wait for its own db", got, err)
	}
}

func TestOpeningNamesTheCommandForOtherData(t *testing.T) {
	s := newShop(t)
	s.attach()
	backup := s.snapshot("a1", "data")
	s.wantOpening("'orchctl postgres restore --database", OpenOptions{Services: []string{"db", "web"}}, backup)
	backup.Dump = true
	s.wantOpening("'orchctl volume restore data -p shop --from a1 --stdout'", OpenOptions{}, backup)
}

func TestRemovalOfAnOpenedBackupEndsItsRestoreInEachPhase(t *testing.T) {
	for steps := range 3 {
		s := newShop(t)
		before := s.View()
		p, err := s.planOpening(OpenOptions{}, s.snapshot("a1", "data"))
		if err != nil {
			t.Fatal(err)
		}
		p.Restore.Node, p.Restore.Room = "n2", 100
		s.Do(fsm.PutPreview{Parent: "shop", Name: "b", Expires: 1 << 50, Rehearsal: true, OpenedBackup: true},
			p.Puts["db"], p.Restore, p.Restore)
		if v := s.View(); len(v.Restores) != 1 || v.IncomingBytes("n2") != 100 {
			t.Fatalf("restores = %+v, want one that reserves its space", v.Restores)
		}
		id := s.View().Restores[0].ID
		s.Do([]fsm.Command{fsm.ReportRestore{ID: id, Node: "n2"}, fsm.FreezeRestore{ID: id}}[:steps]...)
		s.Do(fsm.RemovePreview{Parent: "shop", Name: "b"}, fsm.PurgePreview{Project: "shop-b"})
		v := s.View()
		if len(v.Restores) > 0 || len(v.Projects) != 1 || len(v.Volumes) != 1 {
			t.Errorf("after %d steps, want nothing left in %+v, %+v and %+v", steps, v.Restores, v.Projects, v.Volumes)
		}
		if !slices.Equal(v.Containers, before.Containers) {
			t.Errorf("containers = %+v, want %+v", v.Containers, before.Containers)
		}
	}
}
