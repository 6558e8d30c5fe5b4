package fsm

import (
	"encoding/json"
	"reflect"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"orch/fsm/appspec"
)

func databaseSpec(volumes ...appspec.Volume) appspec.Spec {
	for i := range volumes {
		volumes[i].Target = "/" + volumes[i].Name
		if volumes[i].Scope == "" {
			volumes[i].Scope = appspec.ScopeCluster
		}
	}
	return appspec.Spec{Name: "db", Image: "db:1", Private: true, Scale: appspec.Scale{Max: 1},
		Volumes: volumes}.WithDefaults()
}

func keeping(name string, keep appspec.Retention) appspec.Volume {
	return appspec.Volume{Name: name, Backup: &appspec.Backup{Keep: keep}}
}

func putAll(t *testing.T, s *State, specs ...appspec.Spec) *State {
	t.Helper()
	for _, spec := range specs {
		s = mustApply(t, s, PutService{Spec: spec})
	}
	return s
}

// afterRollback applies the specs, rolls back to the first, and returns the service's spec.
func afterRollback(t *testing.T, level int, automatic bool, specs ...appspec.Spec) appspec.Spec {
	t.Helper()
	s := putAll(t, threeNodes(t, level), specs...)
	sv, _ := s.Service("db")
	sv, _ = mustApply(t, s, RollBack{Service: "db", Left: sv.Newest().Number, To: 1, Failed: automatic}).Service("db")
	if err := sv.Spec.Validate(); err != nil {
		t.Errorf("after the rollback: %v", err)
	}
	return sv.Spec
}

func TestRollbackKeepsTheCurrentBackup(t *testing.T) {
	plain, restored := appspec.Volume{Name: "a"}, appspec.Volume{Name: "a", Backup: &appspec.Backup{}, IfLost: appspec.IfLostRestore, RestoreAfter: 60e9}
	stopping := func(name string) appspec.Volume {
		return appspec.Volume{Name: name, Backup: &appspec.Backup{Quiesce: appspec.QuiesceStop}}
	}
	for name, c := range map[string]struct {
		revisions [][]appspec.Volume
		want      []appspec.Volume
	}{
		"keep was raised": {[][]appspec.Volume{{keeping("a", "1")}, {keeping("a", "50")}},
			[]appspec.Volume{keeping("a", "50")}},
		"backup was added":   {[][]appspec.Volume{{plain}, {restored}}, []appspec.Volume{restored}},
		"backup was removed": {[][]appspec.Volume{{restored}, {plain}}, []appspec.Volume{plain}},
		"scope was changed": {[][]appspec.Volume{{{Name: "a", Scope: appspec.ScopeNode}}, {restored}},
			[]appspec.Volume{restored}},
		"volume was renamed":     {[][]appspec.Volume{{keeping("a", "1")}, {keeping("a", "50")}, {keeping("b", "2")}}, []appspec.Volume{keeping("a", "50")}},
		"another quiesce":        {[][]appspec.Volume{{keeping("b", ""), plain}, {stopping("a")}}, []appspec.Volume{stopping("b"), stopping("a")}},
		"one cannot be restored": {[][]appspec.Volume{{plain, {Name: "b"}}, {restored}}, []appspec.Volume{keeping("a", ""), {Name: "b"}}},
	} {
		var specs []appspec.Spec
		for _, volumes := range c.revisions {
			specs = append(specs, databaseSpec(volumes...))
		}
		for _, automatic := range []bool{false, true} {
			if got, want := afterRollback(t, ProjectLevel, automatic, specs...), databaseSpec(c.want...); !appspec.SameSpec(got, want) {
				t.Errorf("%s: volumes = %+v, want %+v", name, got.Volumes, want.Volumes)
			}
		}
	}
	first := databaseSpec(keeping("a", "1"))
	if got := afterRollback(t, ProjectLevel-1, false, first, databaseSpec(keeping("a", "50"))); !appspec.SameSpec(got,
		first) {
		t.Errorf("below level 18, keep = %s, want the released result 1", got.Volumes[0].Backup.Keep)
	}
}

func TestRollbackLeavesABackupToTheServiceThatTookItOver(t *testing.T) {
	other := databaseSpec(keeping("a", "50"))
	other.Name = "web"
	if got := afterRollback(t, ProjectLevel, false, databaseSpec(keeping("a", "1")), databaseSpec(), other); got.Volumes[0].Backup != nil {
		t.Errorf("backup = %+v, want none", got.Volumes[0].Backup)
	}
}

func TestRollbackKeepsTheSecretsOfABackup(t *testing.T) {
	earlier := databaseSpec(appspec.Volume{Name: "a", Backup: &appspec.Backup{Dump: []string{"${secret:gone}"}}})
	earlier.Command, earlier.SecretArgs = []string{"${secret:pw}"}, map[string]string{"pw": "old", "gone": "x"}
	current := databaseSpec(appspec.Volume{Name: "a", Backup: &appspec.Backup{Dump: []string{"${secret:pw}"}, Verify: []string{"${secret:key}"}}})
	current.SecretArgs = map[string]string{"pw": "new", "key": "k"}
	got := afterRollback(t, ProjectLevel, true, earlier, current)
	backup := got.Volumes[0].Backup
	if values := got.ExpandSecrets(slices.Concat(got.Command, backup.Dump, backup.Verify)); !slices.Equal(values, []string{"old", "new", "k"}) {
		t.Errorf("command, dump and verify get %q, want old, new and k", values)
	}
	var sealedAs []string
	_, _ = got.MapSecrets(func(_, name, value string) (string, error) { sealedAs = append(sealedAs, name); return value, nil })
	if want := []string{"secret=key", "secret=pw", "secret=pw"}; !slices.Equal(sealedAs, want) {
		t.Errorf("the secrets are opened as %q, want %q", sealedAs, want)
	}
	if !appspec.SameContainers(got, earlier) {
		t.Error("the rollback has other containers than its revision")
	}
	if level, _ := RequiredLevel(PutService{Spec: got}); level != ProjectLevel {
		t.Errorf("a copied secret requires level %d, want %d", level, ProjectLevel)
	}
}

func TestRestoredSpecKeepsTheRetentionOfARemovedService(t *testing.T) {
	s := putAll(t, threeNodes(t, ProjectLevel), databaseSpec(keeping("a", "50")))
	s.Backups, s.BackupRepository = []BackupRecord{{Key: "a"}}, &BackupRepository{ID: "r1"}
	s = mustApply(t, s, ReportBackup{Key: "a", Repository: "r1", Stored: StoredBackup{ID: "aa", Copy: 7}, Series: 7})
	s = mustApply(t, s, RemoveService{Name: "db"})
	earlier := databaseSpec(keeping("a", "1"))
	if keep := s.WithCurrentBackups(earlier).Volumes[0].Backup.Keep; keep != "50" {
		t.Errorf("keep = %s, want 50", keep)
	}
	if losses := s.BackupLosses(putAll(t, s, earlier)); len(losses) != 1 || !strings.Contains(losses[0], "from 50 to 1") {
		t.Errorf("applying it loses %q, want the lower keep", losses)
	}
	s.Backups[0].History.Keep = "" // as after a backup below ProjectLevel
	if losses := s.BackupLosses(putAll(t, s, earlier)); len(losses) != 1 || !strings.Contains(losses[0], "beyond keep 1 are deleted") {
		t.Errorf("without the earlier keep, applying it loses %q, want a warning", losses)
	}
}

func TestSpecWithCurrentBackupsIsValid(t *testing.T) {
	empty := threeNodes(t, ProjectLevel)
	backups := []*appspec.Backup{nil, {}, {Keep: "1"}, {Quiesce: appspec.QuiesceStop}, {Dump: []string{"${secret:pw}"}}}
	rapid.Check(t, func(t *rapid.T) {
		s, specs := empty, []appspec.Spec{}
		for range 12 {
			ifLost := rapid.SampledFrom([]string{"", "", appspec.IfLostWait, appspec.IfLostRestore,
				appspec.IfLostBegin}).Draw(t, "if_lost")
			spec := databaseSpec()
			for _, name := range rapid.SliceOfN(rapid.SampledFrom([]string{"a", "b", "c"}), 1, 2).Draw(t, "volumes") {
				spec.Volumes = append(spec.Volumes, appspec.Volume{Name: name, Target: "/" + name, IfLost: ifLost, Backup: rapid.SampledFrom(backups).Draw(t, "backup"),
					Scope: rapid.SampledFrom([]string{"", appspec.ScopeCluster, appspec.ScopeCluster,
						appspec.ScopeNode}).Draw(t, "scope")})
			}
			spec.Command, spec.SecretArgs = []string{"${secret:pw}"}, map[string]string{"pw": rapid.SampledFrom([]string{"x", "y"}).Draw(t, "pw")}
			if next, _, err := Apply(s, s.Applied+1, 1, 0, PutService{Spec: spec}); err == nil && spec.Validate() == nil {
				s, specs = next, append(specs, spec)
			}
		}
		before := snapshotOf(t, s)
		for _, earlier := range specs {
			kept := s.WithCurrentBackups(earlier)
			if err := kept.Validate(); err != nil {
				t.Fatalf("%+v: %v", kept.Volumes, err)
			}
			if again := s.WithCurrentBackups(kept); !reflect.DeepEqual(again, kept) {
				t.Fatalf("the second time gives %+v, want %+v", again, kept)
			}
		}
		if snapshotOf(t, s) != before {
			t.Fatal("the state was modified")
		}
	})
}

func snapshotOf(t *rapid.T, s *State) string {
	text, err := json.Marshal(s)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func TestBackupLosses(t *testing.T) {
	restored := appspec.Volume{Name: "a", Backup: &appspec.Backup{}, IfLost: appspec.IfLostRestore}
	for _, c := range []struct {
		before, after appspec.Volume
		want          string
	}{
		{keeping("a", "50"), keeping("a", "1"), "keep of volume a goes from 50 to 1"},
		{keeping("a", ""), keeping("a", "72h"), "from 30d to 72h"},
		{keeping("a", "90d"), keeping("a", ""), "from 90d to 30d"},
		{keeping("a", "7d"), keeping("a", "500"), "from 7d to 500"},
		{keeping("a", "1"), keeping("a", "1h"), ""},
		{keeping("a", "720h"), keeping("a", ""), ""},
		{appspec.Volume{Name: "a"}, keeping("a", "1"), ""},
		{restored, appspec.Volume{Name: "a"}, "backups of volume a end, and its standby copy is deleted"},
		{keeping("a", ""), keeping("b", ""), "backups of volume a end, and its standby copy is kept"},
		{keeping("a", ""), appspec.Volume{Name: "a", Scope: appspec.ScopeNode}, "backups of volume a end, and its standby copy is kept"},
		{keeping("a", ""), appspec.Volume{Name: "a", Backup: &appspec.Backup{Dump: []string{"dump"}}}, "standby copy of volume a is deleted after the first dump"},
		{restored, keeping("a", ""), "no longer restored automatically"},
	} {
		before := putAll(t, threeNodes(t, ProjectLevel), databaseSpec(c.before))
		got := before.BackupLosses(putAll(t, before, databaseSpec(c.after)))
		if len(got) != min(len(c.want), 1) || !strings.Contains(strings.Join(got, ""), c.want) {
			t.Errorf("losses = %q, want %q", got, c.want)
		}
	}
}
