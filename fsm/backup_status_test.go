package fsm

import (
	"strings"
	"testing"
	"time"

	"orch/fsm/appspec"
)

func TestOverdueBackupStages(t *testing.T) {
	const now = int64(1_700_000_000_000)
	ago := func(d time.Duration) int64 { return now - d.Milliseconds() }
	const day = 24 * time.Hour
	copiedAt := func(r *BackupRecord, d time.Duration) { r.Standby.At, r.History.Newest.At = ago(d), ago(d) }
	for name, c := range map[string]struct {
		edit func(*State, *Service, *BackupRecord)
		want string
	}{
		"all recent":      {func(*State, *Service, *BackupRecord) {}, ""},
		"one copy missed": {func(_ *State, _ *Service, r *BackupRecord) { copiedAt(r, 110*time.Minute) }, ""},
		"old copy":        {func(_ *State, _ *Service, r *BackupRecord) { copiedAt(r, 5*time.Hour) }, "copy"},
		"missing copy":    {func(_ *State, _ *Service, r *BackupRecord) { r.Standby.Missing = true }, "copy"},
		"two failures":    {func(_ *State, _ *Service, r *BackupRecord) { r.CopyFailure.Count = 2 }, ""},
		"three failures":  {func(_ *State, _ *Service, r *BackupRecord) { r.CopyFailure.Count = 3 }, "copy"},
		"never copied":    {func(_ *State, _ *Service, r *BackupRecord) { *r = BackupRecord{Key: "db"} }, "copy"},
		"just declared": {func(_ *State, sv *Service, r *BackupRecord) {
			*r, sv.Revisions[0].Spec.Volumes = BackupRecord{Key: "db"}, nil
		}, ""},
		"no data yet": {func(s *State, _ *Service, r *BackupRecord) {
			*r, s.Volumes[0].State = BackupRecord{Key: "db"}, VolumeNew
		}, ""},
		"removed service": {func(_ *State, sv *Service, r *BackupRecord) { copiedAt(r, day); sv.Removing = true }, ""},
		"stopped service": {func(_ *State, sv *Service, r *BackupRecord) { copiedAt(r, day); sv.Stopped = true }, "copy"},
		"dump of a stopped service": {func(_ *State, sv *Service, r *BackupRecord) {
			copiedAt(r, day)
			sv.Stopped, sv.Spec.Volumes[0].Backup.Dump = true, []string{"dump"}
		}, ""},
		"old backup": {func(_ *State, _ *Service, r *BackupRecord) {
			r.History.Newest = StoredBackup{Copy: 1, At: ago(4 * time.Hour)}
		}, "backup"},
		"never stored": {func(_ *State, _ *Service, r *BackupRecord) { r.History = BackupHistory{} }, "backup"},
		"new repository": {func(s *State, _ *Service, r *BackupRecord) {
			r.History, s.Events = BackupHistory{}, []Event{{Kind: "backup-repository-set", At: ago(time.Minute)}}
		}, ""},
		"no repository":       {func(s *State, _ *Service, r *BackupRecord) { r.History, s.BackupRepository = BackupHistory{}, nil }, ""},
		"late verification":   {func(_ *State, _ *Service, r *BackupRecord) { r.Verification.Passed = ago(day + 5*time.Hour) }, ""},
		"old verification":    {func(_ *State, _ *Service, r *BackupRecord) { r.Verification.Passed = ago(2 * day) }, "verification"},
		"never verified":      {func(_ *State, _ *Service, r *BackupRecord) { r.Verification.Passed = 0 }, "verification"},
		"failed verification": {func(_ *State, _ *Service, r *BackupRecord) { r.Verification.Failure.Count = 1 }, "verification"},
	} {
		spec := appspec.Spec{Name: "db", Volumes: []appspec.Volume{{Name: "db", Scope: appspec.ScopeCluster, Backup: &appspec.Backup{Verify: []string{"check"}}}}}
		s := &State{
			BackupRepository: &BackupRepository{ID: "r"},
			Volumes:          []VolumeRecord{{Key: "db", Node: "n1", State: VolumeReady}},
			// An update must not start the allowance again.
			Services: []Service{{Name: "db", Spec: spec, Revisions: []Revision{{Spec: spec, At: ago(7 * day)}, {Spec: spec, At: ago(time.Minute)}}}},
			Backups: []BackupRecord{{
				Key: "db", Standby: StandbyCopy{ID: 9, Node: "n2", At: ago(time.Minute)},
				History:      BackupHistory{Newest: StoredBackup{ID: "a", Copy: 9, At: ago(time.Minute)}},
				Verification: Verification{Passed: ago(time.Hour)},
			}},
		}
		c.edit(s, &s.Services[0], &s.Backups[0])
		var overdue []string
		for _, stage := range s.BackupStages("db", now) {
			if stage.Overdue {
				overdue = append(overdue, stage.Name)
			}
		}
		if got := strings.Join(overdue, " "); got != c.want {
			t.Errorf("%s: overdue = %q, want %q", name, got, c.want)
		}
	}
}
