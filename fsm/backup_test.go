package fsm

import (
	"errors"
	"fmt"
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

func TestBackupReportsFollowTheRepository(t *testing.T) {
	d := &draft{State: State{Backups: []BackupRecord{{Key: "db"}}}}
	apply := func(c Command, want error) BackupHistory {
		t.Helper()
		for range 2 { // twice equals once
			if _, err := c.apply(d); !errors.Is(err, want) {
				t.Fatalf("%+v: %v, want %v", c, err, want)
			}
		}
		return d.Backups[0].History
	}
	first := BackupRepository{ID: "r1", Location: "/mnt/a", Password: "sealed:01"}
	stored := ReportBackup{Key: "db", Node: "n1", Repository: "r1", Stored: StoredBackup{ID: "aa", Copy: 7, At: 5}, Series: 7}
	apply(stored, ErrStale)
	apply(SetBackupRepository{Repository: first}, nil)
	if h := apply(ReportBackup{Key: "db", Repository: "r1", Error: "no space", Failures: 1}, nil); h.Failure.Count != 1 || len(d.Events) != 2 {
		t.Errorf("history = %+v with %d events, want one failure and two events", h, len(d.Events))
	}
	apply(stored, nil)
	apply(ReportPrune{Key: "db", Repository: "r1", Error: "denied", Failures: 1}, nil)
	apply(ReportPrune{Key: "db", Repository: "r1"}, nil)
	apply(ReportBackup{Key: "db", Repository: "r1", Stored: StoredBackup{ID: "late", Copy: 6}, Series: 6}, nil)
	apply(ReportBackup{Key: "removed", Repository: "r1", Stored: stored.Stored, Series: 7}, ErrNoSuchVolume)

	moved := BackupRepository{ID: "r1", Location: "/mnt/b", Password: "sealed:01"}
	apply(SetBackupRepository{Repository: moved}, ErrStale)
	if h, want := apply(SetBackupRepository{Repository: moved, Replaces: first}, nil), (BackupHistory{Newest: stored.Stored, Series: 7}); h != want {
		t.Errorf("history = %+v, want %+v", h, want)
	}
	other := BackupRepository{ID: "r2", Location: "/mnt/c", Password: "sealed:01"}
	if h := apply(SetBackupRepository{Repository: other, Replaces: moved}, nil); h != (BackupHistory{Series: 7}) {
		t.Errorf("history in a new repository = %+v, want only the series", h)
	}
	apply(stored, ErrStale)
}

func TestDumpWaitsForAReadyContainer(t *testing.T) {
	spec := appspec.Spec{Name: "db", Ready: &appspec.Probe{Path: "/primary"},
		Volumes: []appspec.Volume{{Name: "data", Scope: appspec.ScopeReplica,
			Backup: &appspec.Backup{Dump: []string{"dump"}}}}}
	s := &State{Services: []Service{{Name: "db", Spec: spec, Revisions: []Revision{{Number: 1, Build: 1, Spec: spec}}}}}
	for number := 1; number <= 2; number++ {
		s.Containers = append(s.Containers, Container{Service: "db", Number: number, Build: 1, Status: true, Desired: Running, Observed: Running})
	}
	if rows := s.DumpRows("data"); len(rows) != 0 {
		t.Errorf("rows = %+v, want none while no container is ready", rows)
	}
	s.Containers[1].Ready = true
	if rows := s.DumpRows("data"); len(rows) != 1 || rows[0].Number != 2 {
		t.Errorf("rows = %+v, want only the ready one", rows)
	}
}

func TestSFTPRepositoryNeedsLevel18(t *testing.T) {
	if level, _ := RequiredLevel(SetBackupRepository{Repository: BackupRepository{Location: "sftp://u@box.example/orch"}}); level != 18 {
		t.Errorf("level = %d, want 18", level)
	}
}

func readBackSpec(values ...string) appspec.Spec {
	spec := appspec.Spec{Name: "db", Image: "db:1"}
	for i, value := range values {
		name := fmt.Sprint("v", i)
		spec.Volumes = append(spec.Volumes, appspec.Volume{Name: name, Target: "/" + name,
			Backup: &appspec.Backup{ReadBack: value}})
	}
	return spec
}

func readBackSamples() map[string]Command {
	return map[string]Command{
		"05-put-service-level-20-read-back": PutService{Spec: readBackSpec("30d")},

		"133-schedule-read-back": ScheduleReadBack{Key: "db"},
		"134-begin-read-back":    BeginReadBack{Key: ExportKey, Seen: 41, Node: "n3"},
		"135-end-read-back":      EndReadBack{Key: "db", Run: 43, Node: "n3", Result: ReadBackDamaged, Reason: "bad"},
		"136-suspect-backup":     SuspectBackup{Key: "db", Node: "n3", Backup: "4f2a9c1e"},
	}
}

func readBackSnapshot() *State {
	spec := readBackSpec("off")
	failure := BackupFailure{At: 3, Count: 1, Reason: "bad", Code: CauseOther}
	state := ReadBack{
		Since: 1, Passed: 2, Damage: failure, Unread: failure, Suspect: "4f2a9c1e", Requested: true, Ended: 7,
		Run: ReadBackRun{ID: 8, Node: "n1", Suspect: "4f2a9c1e", Requested: true},
	}
	return &State{
		Level: 20, Applied: 9, Export: ExportRecord{ReadBack: state},
		Services: []Service{{Name: "db", Spec: spec, Revisions: []Revision{{Number: 1, Build: 1, Spec: spec}}}},
		Backups:  []BackupRecord{{Key: "v0", History: BackupHistory{ReadBack: state}}},
	}
}

func readBackState(values ...string) *State {
	return &State{
		Level: IntegrityLevel, BackupRepository: &BackupRepository{ID: "r"},
		Services: []Service{{Name: "db", Spec: readBackSpec(values...)}},
	}
}

func TestExportIsReadBackAtTheShortestInterval(t *testing.T) {
	for want, values := range map[string][]string{"7d": nil, "0s": {"off", "off"}, "30d": {"90d", "30d", "off"}} {
		if got := appspec.FormatDuration(readBackState(values...).ReadBackInterval(ExportKey)); got != want {
			t.Errorf("with %q: %s, want %s", values, got, want)
		}
	}
}

func TestFirstReadBacksAreSpreadOverAWeek(t *testing.T) {
	s := readBackState("90d")
	days := map[int64]int{}
	for i := range 100 {
		key := fmt.Sprint("v0.", i+1)
		s.Backups = []BackupRecord{{Key: key, History: BackupHistory{ReadBack: ReadBack{Since: 1}}}}
		due, _ := s.ReadBackDue(key)
		days[due/(24*time.Hour).Milliseconds()]++
	}
	if len(days) != 7 || days[0] == 0 || days[6] == 0 {
		t.Errorf("first runs by day = %v, want some on each of the first seven", days)
	}
}
