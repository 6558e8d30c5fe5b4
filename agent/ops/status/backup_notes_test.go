package status

import (
	"slices"
	"strings"
	"testing"

	"orch/agent/api/plan"
	"orch/fsm"
	"orch/scripts/testkit/fixture"
)

func TestBackupNotes(t *testing.T) {
	v := fixture.StateWithBackup(fsm.BackupRecord{Key: "a", Standby: fsm.StandbyCopy{ID: 1, Node: "n1"}})
	want := func(prefixes ...string) {
		t.Helper()
		got := fsm.NoteMessages(plan.BackupNotes(v, func(string) bool { return true }))
		if !slices.EqualFunc(got, prefixes, strings.HasPrefix) {
			t.Errorf("notes = %q, want %q", got, prefixes)
		}
	}
	const unprotected = "no backup of volumes b, c, d and 1 more:"
	want(unprotected, "the standby copy of volume a is on the same disk", "only the last copy of volume a is kept")
	v.Backups[0].Standby.Node, v.BackupRepository = "n2", &fsm.BackupRepository{}
	want(unprotected)
	v.Backups[0].History.PruneFailure = fsm.BackupFailure{Count: 1, Reason: "locked"}
	want(unprotected, "expired backups of volume a are not being deleted: locked")
	v.Level--
	want()
	v.Level, v.Services = fsm.BackupLevel, nil
	want()
}
