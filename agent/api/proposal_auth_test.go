package api

import (
	"encoding/hex"
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"orch/fsm"
)

// leaderCommands are proposed only by the leader's own loops.
var leaderCommands = []fsm.Kind{
	fsm.KindMoveNodes,
	fsm.KindPurgePreview, fsm.KindSleepPreview, fsm.KindSetPreviewRoom, fsm.KindCompareStates,
	fsm.KindAdvanceReboot, fsm.KindCancelCheckpoint, fsm.KindAdvanceDataRollback, fsm.KindFinishAtomic,
	fsm.KindInitCluster, fsm.KindDecide, fsm.KindPlace, fsm.KindSetStatus, fsm.KindRelaunch, fsm.KindBackOff, fsm.KindDrain, fsm.KindStop, fsm.KindForget,
	fsm.KindRenew, fsm.KindEndRollout, fsm.KindBeginTask, fsm.KindTimeOutTask, fsm.KindSetSigner, fsm.KindDropAuthority, fsm.KindBeginOrder, fsm.KindEndOrder,
	fsm.KindFreezeMove, fsm.KindScheduleJob, fsm.KindBeginJob, fsm.KindSetReadiness, fsm.KindReportTrial, fsm.KindReportDNS,
	fsm.KindBeginPreviewCopy, fsm.KindBeginStandby, fsm.KindFreezeStandby, fsm.KindDropStandby, fsm.KindFreezeRestore, fsm.KindBeginVerification, fsm.KindUpdateAlerts,
	fsm.KindScheduleReadBack, fsm.KindBeginReadBack,
	fsm.KindMarkUnhealthy, fsm.KindRestartUnhealthy, fsm.KindRecordReach, fsm.KindPauseWorker,
	fsm.KindSetNodeImpaired, fsm.KindSkipStop,
}

// sampleCommands returns the fixtures of package fsm, which has one for every kind of command.
func sampleCommands(t *testing.T) map[string]fsm.Command {
	t.Helper()
	files, err := filepath.Glob("../../fsm/testdata/[0-9]*-*.hex")
	if len(files) == 0 {
		t.Fatalf("found no fixtures: %v", err)
	}
	commands := map[string]fsm.Command{}
	for _, file := range files {
		text, readErr := os.ReadFile(file)
		data, hexErr := hex.DecodeString(strings.TrimSpace(string(text)))
		_, c, decodeErr := fsm.Decode(data)
		if err := errors.Join(readErr, hexErr, decodeErr); err != nil {
			t.Fatalf("%s: %v", file, err)
		}
		commands[filepath.Base(file)] = c
	}
	return commands
}

// A command that authorizeProposal does not know works on a single node, and fails on a follower.
func TestEveryCommandHasAProposer(t *testing.T) {
	v := fsm.NewStore().View()
	for name, c := range sampleCommands(t) {
		fromStranger := authorizeProposal(Identity{Node: "stranger"}, v, c)
		_, forwarded := requiredRoles[c.Kind()]
		switch {
		case slices.Contains(leaderCommands, c.Kind()):
			if fromStranger == nil || !strings.Contains(fromStranger.Error(), "only the leader may propose") {
				t.Errorf("%s from a follower: %v, want a refusal because it is the leader's", name, fromStranger)
			}
		case c.Kind() == fsm.KindAdmit || c.Kind() == fsm.KindPutNode: // see TestProposalAuthorization
		case fromStranger == nil:
			t.Errorf("%s: any node may propose it", name)
		case forwarded:
			if _, hasAuthor := reflect.TypeOf(c).FieldByName("By"); hasAuthor && fsm.Author(c) != reflect.ValueOf(c).FieldByName("By").String() {
				t.Errorf("%s has no author method, so no follower can forward it", name)
			}
		default:
			reporter := Identity{Node: reflect.ValueOf(c).FieldByName("Node").String()}
			if err := authorizeProposal(reporter, v, c); err != nil {
				t.Errorf("%s: %v; add it to requiredRoles, authorizeProposal or leaderCommands", name, err)
			}
		}
	}
}

func TestRestoreProposals(t *testing.T) {
	for name, x := range map[string]struct {
		c   fsm.Command
		may bool
	}{
		"by its root":           {fsm.BeginRestore{By: "root on n2"}, true},
		"an automatic one":      {fsm.BeginRestore{Automatic: true, By: "root on n2"}, false},
		"its failure":           {fsm.AbortRestore{Node: "n2"}, true},
		"another's failure":     {fsm.AbortRestore{Node: "n1", By: "root on n2"}, false},
		"canceled by its root":  {fsm.AbortRestore{By: "root on n2"}, true},
		"aborted as the leader": {fsm.AbortRestore{}, false},
	} {
		if err := authorizeProposal(Identity{Node: "n2"}, fsm.NewStore().View(), x.c); (err == nil) != x.may {
			t.Errorf("%s: %v, want allowed = %t", name, err, x.may)
		}
	}
}
