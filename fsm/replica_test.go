package fsm

import (
	"errors"
	"slices"
	"testing"

	"orch/fsm/appspec"
)

func putReplicated(project, name string) PutService {
	return PutService{Spec: appspec.Spec{Name: name, Image: "x", Project: project, Private: true,
		Scale:   appspec.Scale{Min: 2, Max: 3},
		Volumes: []appspec.Volume{{Name: name, Target: "/data", Scope: appspec.ScopeReplica}}}.WithDefaults()}
}

func TestReplicaNames(t *testing.T) {
	separated := putReplicated("shop", "shop-db")
	separated.Spec.Separated.Services = map[string]string{"db": "shop-db"}
	s := threeNodes(t, BackupLevel)
	for _, c := range []Command{putReplicated("", "db"), separated, putWithAliases("blog", "cache", "db-2")} {
		s = mustApply(t, s, c)
	}
	db, _ := s.Service("db")
	shop, _ := s.Service("shop-db")
	blog := appspec.Spec{Project: "blog"}
	for _, test := range []struct {
		from appspec.Spec
		name string
		want int
	}{
		{appspec.Spec{}, "db-1", db.ReplicaAddresses[0]}, {appspec.Spec{}, "db-2", db.ReplicaAddresses[1]}, {appspec.Spec{}, "db-2.db", db.ReplicaAddresses[1]},
		{appspec.Spec{}, "shop-db-1", shop.ReplicaAddresses[0]}, {shop.Spec, "db-1", shop.ReplicaAddresses[0]},
		{shop.Spec, "db-2.db", shop.ReplicaAddresses[1]}, {blog, "db-2", 0}, {blog, "db-2.db", db.ReplicaAddresses[1]},
		{appspec.Spec{}, "db-3", 0}, {appspec.Spec{}, "db-0", 0}, {appspec.Spec{}, "db-01", 0}, {appspec.Spec{}, "db-1.cache", 0}, {appspec.Spec{}, "cache-1", 0}, {appspec.Spec{}, "-1", 0},
	} {
		if got := s.ReplicaAddress(test.from, test.name); got != test.want {
			t.Errorf("%s in project %q = address %d, want %d", test.name, test.from.Project, got, test.want)
		}
	}
}

func TestReplicasKeepTheirAddresses(t *testing.T) {
	s := mustApply(t, threeNodes(t, BackupLevel), putReplicated("", "db"))
	for _, desired := range []int{3, 2} {
		s = mustApply(t, s, Decide{Service: "db", Seen: s.Applied, Decision: Decision{Desired: desired}})
	}
	want := s.Services[0].ReplicaAddresses
	for _, c := range []Command{RemoveService{Name: "db"}, putReplicated("", "other"), putReplicated("", "db")} {
		s = mustApply(t, s, c)
	}
	if got := s.Services[0].ReplicaAddresses; len(want) != 3 || !slices.Equal(got, want[:2]) {
		t.Errorf("addresses = %v after a delete, and %v before; want the first two of three", got, want)
	}
}

func TestReplicaNameClashes(t *testing.T) {
	db := putReplicated("", "db")
	for _, other := range []PutService{putWithAliases("", "db-3"), putWithAliases("blog", "db-1"), putWithAliases("", "web", "db-2")} {
		for _, order := range [][2]PutService{{db, other}, {other, db}} {
			if err := applyError(mustApply(t, threeNodes(t, BackupLevel), order[0]), order[1]); !errors.Is(err, ErrExists) {
				t.Errorf("%s after %s: err = %v, want ErrExists", order[1].Spec.Name, order[0].Spec.Name, err)
			}
		}
	}
	older := putWithAliases("", "db-1")
	s := mustApply(t, mustApply(t, threeNodes(t, appspec.ComposeLevel), db), older)
	s = mustApply(t, s, SetLevel{Level: BackupLevel, Seen: s.Applied})
	db.Spec.Image, older.Spec.Image = "y", "y"
	s = mustApply(t, mustApply(t, s, db), older)
	if hidden := s.HiddenReplicaNames(s.Services[0]); !slices.Equal(hidden, []string{"db-1"}) ||
		s.ReplicaAddress(appspec.Spec{}, "db-1") != 0 || s.ReplicaAddress(appspec.Spec{}, "db-1.db") == 0 {
		t.Errorf("hidden names = %q, want the older service to keep db-1, and the replica its long name", hidden)
	}
}

func TestVolumeHistory(t *testing.T) {
	put := putReplicated("", "db")
	s := runOn(t, runOn(t, mustApply(t, threeNodes(t, BackupLevel), put), "db", "n1"), "db", "n2")
	want := func(when string, hasData bool, history string) {
		t.Helper()
		if got := s.VolumeHistory(put.Spec, 2, func(string) bool { return hasData }); got != history {
			t.Errorf("%s: history = %q, want %q", when, got, history)
		}
	}
	s = reportData(t, s, "n2", "db.2")
	want("after a container that wrote nothing", false, "new")
	r, _ := s.Volume("db.2")
	s = mustApply(t, s, ReportVolumes{Node: "n2", Seen: s.Applied, Directories: []FoundDirectory{{Key: "db.2", Epoch: r.Epoch, Written: true}}})
	want("with data", true, "existing")
	want("emptied by hand", false, "lost")
	s = mustApply(t, s, Observe{Node: "n2", Service: "db", Number: 2, Generation: 1, Phase: Stopped})
	remove := func(number int) {
		row, _ := s.Container("db", number)
		s = mustApply(t, s, Drain{Row: row.Row()})
		row, _ = s.Container("db", number)
		s = mustApply(t, mustApply(t, s, Forget{Row: row.Row()}), RemoveVolume{Key: appspec.VolumeKey("db", number)})
	}
	remove(2)
	want("removed while its peer lives on", false, "lost")
	remove(1)
	want("all removed", false, "new")
}

func TestStateRefusesToStopASecondReplica(t *testing.T) {
	s := runOn(t, runOn(t, mustApply(t, threeNodes(t, BackupLevel), putReplicated("", "db")), "db", "n1"), "db", "n2")
	for _, row := range s.Containers {
		s = mustApply(t, s, SetStatus{Row: row.Row(), Status: true})
	}
	first, second := s.Containers[0], s.Containers[1]
	s = mustApply(t, s, MoveVolume{Key: "db.2", Seen: s.Applied, To: "n3"})
	move := s.Applied
	s = mustApply(t, s, ReportMove{ID: move, Node: "n3", Copied: true})
	s = mustApply(t, s, Renew{Row: first.Row(), Node: "n1", Build: 1})
	for _, c := range []Command{Renew{Row: second.Row(), Node: "n2", Build: 1}, Drain{Row: second.Row()}, FreezeMove{ID: move}} {
		if err := applyError(s, c); !errors.Is(err, ErrStale) {
			t.Errorf("%T: err = %v, want ErrStale", c, err)
		}
	}
}

func TestStateRefusesToSendTwoReplicasToOneNode(t *testing.T) {
	s := runOn(t, runOn(t, mustApply(t, threeNodes(t, BackupLevel), putReplicated("", "db")), "db", "n1"), "db", "n2")
	s = mustApply(t, s, ShareVolumes{Node: "n1", With: "n3", Shared: true})
	move := MoveVolume{Key: "db.2", Seen: s.Applied, To: "n3", ForDrain: true}
	for _, other := range []Command{Place{Service: "db", Number: 3, Node: "n3", Port: 8100}, Renew{Row: s.Containers[0].Row(), Node: "n3", Build: 1}} {
		for _, order := range [][2]Command{{move, other}, {other, move}} {
			if err := applyError(mustApply(t, s, order[0]), order[1]); !errors.Is(err, ErrVolumeConflict) {
				t.Errorf("%T after %T: err = %v, want ErrVolumeConflict", order[1], order[0], err)
			}
		}
	}
}
