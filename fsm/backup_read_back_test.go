package fsm

import (
	"fmt"
	"testing"
	"time"

	"orch/fsm/appspec"
)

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
