package storage

import (
	"slices"
	"strings"
	"testing"
	"time"

	"orch/agent/api"
	"orch/fsm"
	"orch/scripts/testkit/fixture"
)

func TestALateReadBackIsOnlyANote(t *testing.T) {
	state := fsm.ReadBack{Since: 1, Passed: 1, Unread: fsm.BackupFailure{Count: 9, Reason: "unreachable"}}
	history := fsm.BackupHistory{Newest: fsm.StoredBackup{ID: "4f2a9c1e"}, ReadBack: state}
	v := fixture.StateWithBackup(fsm.BackupRecord{Key: "a", History: history})
	v.Level, v.BackupRepository = fsm.IntegrityLevel, &fsm.BackupRepository{ID: "r"}
	_, volume, _ := v.BackupOwner("a")
	volume.Backup.Verify = nil
	day := (24 * time.Hour).Milliseconds()
	if notes := ReadBackNotes(v, 8*day); len(notes) > 0 {
		t.Errorf("notes = %+v, want none within a day", notes)
	}
	if notes := ReadBackNotes(v, 30*day); len(notes) != 1 || !strings.HasSuffix(notes[0].Message, "unreachable") {
		t.Errorf("notes = %+v, want one with the last failure", notes)
	}
	impaired := ImpairedBackups(v, 30*day)
	if slices.ContainsFunc(impaired, func(i api.Impairment) bool { return i.Subject == "a/verification" }) {
		t.Errorf("impairments = %+v, want none of the verification", impaired)
	}
}
