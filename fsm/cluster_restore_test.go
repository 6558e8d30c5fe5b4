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
