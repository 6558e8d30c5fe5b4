package storage

import (
	"strings"
	"testing"
	"time"

	"orch/fsm"
	"orch/scripts/testkit/fixture"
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
