package fsm

import (
	"encoding/json"
	"reflect"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

func databaseSpec(volumes ...Volume) Spec {
	for i := range volumes {
		volumes[i].Target = "/" + volumes[i].Name
		if volumes[i].Scope == "" {
			volumes[i].Scope = ScopeCluster
		}
	}
	return Spec{Name: "db", Image: "db:1", Private: true, Scale: Scale{Max: 1}, Volumes: volumes}.WithDefaults()
}

func keeping(name string, keep Retention) Volume {
	return Volume{Name: name, Backup: &Backup{Keep: keep}}
}

func putAll(t *testing.T, s *State, specs ...Spec) *State {
	t.Helper()
	for _, spec := range specs {
		s = mustApply(t, s, PutService{Spec: spec})
	}
	return s
}

// afterRollback applies the specs, rolls back to the first, and returns the service's spec.
func afterRollback(t *testing.T, level int, automatic bool, specs ...Spec) Spec {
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
	plain, restored := Volume{Name: "a"}, Volume{Name: "a", Backup: &Backup{}, IfLost: IfLostRestore, RestoreAfter: 60e9}
	stopping := func(name string) Volume { return Volume{Name: name, Backup: &Backup{Quiesce: QuiesceStop}} }
	for name, c := range map[string]struct {
		revisions [][]Volume
		want      []Volume
	}{
		"keep was raised":        {[][]Volume{{keeping("a", "1")}, {keeping("a", "50")}}, []Volume{keeping("a", "50")}},
		"backup was added":       {[][]Volume{{plain}, {restored}}, []Volume{restored}},
		"backup was removed":     {[][]Volume{{restored}, {plain}}, []Volume{plain}},
		"scope was changed":      {[][]Volume{{{Name: "a", Scope: ScopeNode}}, {restored}}, []Volume{restored}},
		"volume was renamed":     {[][]Volume{{keeping("a", "1")}, {keeping("a", "50")}, {keeping("b", "2")}}, []Volume{keeping("a", "50")}},
		"another quiesce":        {[][]Volume{{keeping("b", ""), plain}, {stopping("a")}}, []Volume{stopping("b"), stopping("a")}},
		"one cannot be restored": {[][]Volume{{plain, {Name: "b"}}, {restored}}, []Volume{keeping("a", ""), {Name: "b"}}},
	} {
		var specs []Spec
		for _, volumes := range c.revisions {
			specs = append(specs, databaseSpec(volumes...))
		}
		for _, automatic := range []bool{false, true} {
			if got, want := afterRollback(t, ProjectLevel, automatic, specs...), databaseSpec(c.want...); !SameSpec(got, want) {
				t.Errorf("%s: volumes = %+v, want %+v", name, got.Volumes, want.Volumes)
			}
		}
	}
	first := databaseSpec(keeping("a", "1"))
	if got := afterRollback(t, ProjectLevel-1, false, first, databaseSpec(keeping("a", "50"))); !SameSpec(got, first) {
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
	earlier := databaseSpec(Volume{Name: "a", Backup: &Backup{Dump: []string{"${secret:gone}"}}})
	earlier.Command, earlier.SecretArgs = []string{"${secret:pw}"}, map[string]string{"pw": "old", "gone": "x"}
	current := databaseSpec(Volume{Name: "a", Backup: &Backup{Dump: []string{"${secret:pw}"}, Verify: []string{"${secret:key}"}}})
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
	if !SameContainers(got, earlier) {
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
	backups := []*Backup{nil, {}, {Keep: "1"}, {Quiesce: QuiesceStop}, {Dump: []string{"${secret:pw}"}}}
	rapid.Check(t, func(t *rapid.T) {
		s, specs := empty, []Spec{}
		for range 12 {
			ifLost := rapid.SampledFrom([]string{"", "", IfLostWait, IfLostRestore, IfLostBegin}).Draw(t, "if_lost")
			spec := databaseSpec()
			for _, name := range rapid.SliceOfN(rapid.SampledFrom([]string{"a", "b", "c"}), 1, 2).Draw(t, "volumes") {
				spec.Volumes = append(spec.Volumes, Volume{Name: name, Target: "/" + name, IfLost: ifLost, Backup: rapid.SampledFrom(backups).Draw(t, "backup"),
					Scope: rapid.SampledFrom([]string{"", ScopeCluster, ScopeCluster, ScopeNode}).Draw(t, "scope")})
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
	restored := Volume{Name: "a", Backup: &Backup{}, IfLost: IfLostRestore}
	for _, c := range []struct {
		before, after Volume
		want          string
	}{
		{keeping("a", "50"), keeping("a", "1"), "keep of volume a goes from 50 to 1"},
		{keeping("a", ""), keeping("a", "72h"), "from 30d to 72h"},
		{keeping("a", "90d"), keeping("a", ""), "from 90d to 30d"},
		{keeping("a", "7d"), keeping("a", "500"), "from 7d to 500"},
		{keeping("a", "1"), keeping("a", "1h"), ""},
		{keeping("a", "720h"), keeping("a", ""), ""},
		{Volume{Name: "a"}, keeping("a", "1"), ""},
		{restored, Volume{Name: "a"}, "backups of volume a end, and its standby copy is deleted"},
		{keeping("a", ""), keeping("b", ""), "backups of volume a end, and its standby copy is kept"},
		{keeping("a", ""), Volume{Name: "a", Scope: ScopeNode}, "backups of volume a end, and its standby copy is kept"},
		{keeping("a", ""), Volume{Name: "a", Backup: &Backup{Dump: []string{"dump"}}}, "standby copy of volume a is deleted after the first dump"},
		{restored, keeping("a", ""), "no longer restored automatically"},
	} {
		before := putAll(t, threeNodes(t, ProjectLevel), databaseSpec(c.before))
		got := before.BackupLosses(putAll(t, before, databaseSpec(c.after)))
		if len(got) != min(len(c.want), 1) || !strings.Contains(strings.Join(got, ""), c.want) {
			t.Errorf("losses = %q, want %q", got, c.want)
		}
	}
}
