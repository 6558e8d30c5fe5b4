package storage

import (
	"slices"
	"strings"
	"testing"
	"time"

	"orch/agent/internal/fixture"
	"orch/fsm"
)

func TestOverdueCopyNamesItsFailureAndCure(t *testing.T) {
	v := fixture.StateWithBackup(fsm.BackupRecord{Key: "a", Standby: fsm.StandbyCopy{ID: 1, Node: "n2", At: 1},
		CopyFailure: fsm.BackupFailure{Count: 1, Reason: "no space"}})
	v.Nodes[0].Status = fsm.NodeDead
	const want = "the last standby copy of volume a is 5h old; the last attempt failed: no space; the next attempt waits: volume a is on n1, which is down"
	got := ImpairedBackups(v, 1+5*time.Hour.Milliseconds())
	if len(got) != 1 || got[0].Reason != want || !strings.Contains(got[0].Meaning, "'orchctl volume backup a'") {
		t.Errorf("impairments = %+v, want %q and the command to run", got, want)
	}
}

func TestBackupNotes(t *testing.T) {
	v := fixture.StateWithBackup(fsm.BackupRecord{Key: "a", Standby: fsm.StandbyCopy{ID: 1, Node: "n1"}})
	want := func(prefixes ...string) {
		t.Helper()
		if got := BackupNotes(v); !slices.EqualFunc(got, prefixes, strings.HasPrefix) {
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
