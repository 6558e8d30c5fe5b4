package fsm

import (
	"errors"
	"testing"

	"orch/fsm/appspec"
)

func TestRepositoryIsReadOnlyUntilTheRestoreEnds(t *testing.T) {
	set := SetBackupRepository{Repository: BackupRepository{ID: "r1", Location: "/mnt/b", Password: "sealed:00", Export: true}}
	restore, rehearsal := ClusterRestore{Repository: "r1", Cluster: "old"}, ClusterRestore{Repository: "r1", Cluster: "old", Rehearsal: true}
	type step struct {
		command Command
		refusal error
		stores  bool
	}
	for name, steps := range map[string][]step{
		"restore": {
			{SetClusterRestore{Restore: restore}, nil, false}, {set, nil, false}, {RequestExport{}, ErrOutOfRange, false},
			{SetClusterRestore{Restore: rehearsal}, ErrExists, false}, {SetClusterRestore{}, nil, true}, {RequestExport{}, nil, true},
		},
		"rehearsal": {
			{SetClusterRestore{Restore: rehearsal}, nil, false}, {set, nil, false}, {SetClusterRestore{Restore: rehearsal}, nil, false},
			{SetClusterRestore{Restore: restore}, ErrExists, false}, {SetClusterRestore{}, ErrExists, false},
		},
		"rehearsal on a living cluster": {{set, nil, true}, {SetClusterRestore{Restore: rehearsal}, ErrExists, true}},
	} {
		s := &State{Level: NewestLevel}
		for i, step := range steps {
			next, _, err := Apply(s, s.Applied+1, 1, 1, step.command)
			if s = next; !errors.Is(err, step.refusal) || s.StoresBackups() != step.stores || s.StoresExports() != step.stores {
				t.Fatalf("%s, step %d: error %v and stores backups: %t; want %v and %t", name, i, err, s.StoresBackups(), step.refusal, step.stores)
			}
		}
	}
}

func TestRequestedExportNeedsALaterAttempt(t *testing.T) {
	s := &State{Level: NewestLevel, Applied: 9, BackupRepository: &BackupRepository{ID: "r1", Export: true}}
	apply := func(c Command) ExportRecord {
		t.Helper()
		next, _, err := Apply(s, s.Applied+1, 1, 1, c)
		if err != nil {
			t.Fatal(err)
		}
		s = next
		return s.Export
	}
	apply(RequestExport{})
	if e := apply(ReportExport{Repository: "r1", Index: 9, ID: "earlier"}); !e.Pending() {
		t.Errorf("export = %+v, want the request to outlast an attempt that began before it", e)
	}
	failure := ReportExport{Repository: "r1", Index: 11, Error: "full"}
	apply(failure)
	if e := apply(failure); e.Pending() || e.Failure.Count != 1 || e.ID != "earlier" {
		t.Errorf("export = %+v, want one failure and the earlier export", e)
	}
	if e := apply(ReportExport{Repository: "r1", Index: 13, ID: "later"}); e.Failure.Count != 0 || e.ID != "later" {
		t.Errorf("export = %+v, want the later one and no failure", e)
	}
	if e := apply(SetBackupRepository{Repository: BackupRepository{ID: "r2", Location: "/b", Password: "p", Export: true}, Replaces: *s.BackupRepository}); e.ID != "" {
		t.Errorf("export = %+v, want none in another repository", e)
	}
}

func TestRestoredServiceLeavesAnExistingOneAlone(t *testing.T) {
	s := &State{Level: NewestLevel}
	for _, image := range []string{"web:1", "web:2"} {
		s, _, _ = Apply(s, s.Applied+1, 1, 1, PutService{Spec: appspec.Spec{Name: "web", Image: image}.WithDefaults(), IfAbsent: true, Manual: 2})
	}
	if sv, _ := s.Service("web"); sv.Spec.Image != "web:1" || sv.Manual != 2 {
		t.Errorf("service = %+v, want web:1 with two containers", sv)
	}
}

func clusterRestoreSamples() map[string]Command {
	pair := KeyPair{Chain: []byte{1}, Key: "sealed:00", Issuer: "Example CA", From: 1_700_000_000_000, Until: 1_800_000_000_000}
	backup := &appspec.Backup{Dump: []string{"pg_dump"}, RestoreHint: "load --from {id}"}
	names := []string{"db"}
	project := Project{Name: "shop", Isolated: true, Settings: ProjectSettings{CallAll: true}, Index: 2, Created: 1, Names: names, Upgraded: 3,
		OutsideNames: names, KeptVolumes: names, KeptServices: names, DeletableVolumes: names, Preview: Preview{Parent: "p", Name: "n", Expires: 4,
			Removing: true, Data: PreviewData{Requested: true, Failure: "full"}, Sleep: PreviewSleep{LastUsed: 5, Asleep: true, Woke: 6, NoRoom: "full"}}}
	certificate := Certificate{Names: []string{"shop.example"}, Uploaded: true, Requested: true, Pair: pair, Fallback: pair, Priority: 1, Since: 2, By: "bob",
		Tries: 1, TriedAt: 3, RetryAt: 4, Reason: "refused", Token: "t", KeyAuthorization: "a"}
	return map[string]Command{
		"240-request-export": RequestExport{By: "alice"},
		"241-report-export": ReportExport{Node: "n1", Repository: "r1", Index: 9, ID: "4f2a9c1e", At: 1_700_000_000_000, Digest: "ab12",
			Error: "no node has image app:1"},
		"242-set-cluster-restore": SetClusterRestore{Restore: ClusterRestore{Repository: "r1", Cluster: "0a1b2c3d", Rehearsal: true}, By: "alice"},
		"243-restore-project": RestoreProject{Project: project,
			Separated: appspec.Separated{Volumes: map[string]string{"data": "shop-data"}}, By: "alice"},
		"244-restore-certificate":          RestoreCertificate{Certificate: certificate, By: "alice"},
		"110-set-backup-repository-export": SetBackupRepository{Repository: BackupRepository{ID: "r1", Location: "/mnt/b", Password: "sealed:00", Export: true}},
		"05-put-service-if-absent": PutService{IfAbsent: true, Manual: 1,
			Spec: appspec.Spec{Name: "db", Image: "db:1",
				Volumes: []appspec.Volume{{Name: "db", Target: "/data", Backup: backup}}}},
	}
}

func clusterRestoreSnapshot() *State {
	spec := clusterRestoreSamples()["05-put-service-if-absent"].(PutService).Spec
	return &State{Level: 18, Applied: 9, Services: []Service{{Name: "db", Spec: spec, Revisions: []Revision{{Number: 1, Build: 1, Spec: spec}}}},
		BackupRepository: &BackupRepository{ID: "r1", Location: "/mnt/b", Password: "sealed:00", Export: true},
		ClusterRestore:   ClusterRestore{Repository: "r1", Cluster: "0a1b2c3d", Rehearsal: true},
		Export: ExportRecord{ID: "4f2a9c1e", At: 1_700_000_000_000, Digest: "ab12", Requested: 8, Index: 7,
			Failure: BackupFailure{At: 1_700_000_000_000, Count: 1, Reason: "no node has image app:1"}}}
}

func TestPublicAPIAndPort443RefuseEachOther(t *testing.T) {
	on, caddy := SetPublicAPI{Enabled: true, By: "alice"}, putWithPorts("caddy", 443)
	s := mustApply(t, mustApply(t, composeCluster(t), SetLevel{Level: 18, Seen: 1 << 20}), caddy)
	wantRefusalText(t, s, on, ErrRouteTaken, "service caddy")

	s = mustApply(t, mustApply(t, s, putWithPorts("caddy", 4000)), on)
	wantRefusalText(t, s, caddy, ErrOutOfRange, "api public off")
	restored := putWithPorts("restored", 443)
	restored.Shadowed = true
	wantRefusalText(t, s, restored, ErrOutOfRange, "api public off")
	if s = mustApply(t, s, RollBack{Service: "caddy", Left: 2, To: 1}); s.PortOwner(443) != "" {
		t.Error("a rollback has published port 443")
	}
	if again := mustApply(t, s, on); len(again.Events) != len(s.Events) {
		t.Error("repeating the command has added an event")
	}
	mustApply(t, mustApply(t, s, SetPublicAPI{By: "alice"}), caddy)
}

func TestPublicAPIChecksHosts(t *testing.T) {
	s := &State{Level: 18, ClusterID: "c"}
	mustApply(t, s, SetPublicAPI{Enabled: true, Hosts: []string{"orch.example:443", "192.0.2.1:8443", "[2001:db8::1]:443"}, By: "alice"})
	for _, host := range []string{"", "443", "orch.example", "https://orch.example:443", "a:0", "a:65536", "a b:443", "a:443\n"} {
		wantRefusalText(t, s, SetPublicAPI{Enabled: true, Hosts: []string{host}, By: "alice"}, ErrOutOfRange, "orch.example.com:443")
	}
}

func publicAPISamples() map[string]Command {
	return map[string]Command{"235-set-public-api": SetPublicAPI{Enabled: true, Hosts: []string{"orch.example:443"}, By: "alice"}}
}

func publicAPISnapshot() *State {
	return &State{Level: 18, Applied: 9, PublicAPI: PublicAPI{Enabled: true, Hosts: []string{"orch.example:443"}}}
}
