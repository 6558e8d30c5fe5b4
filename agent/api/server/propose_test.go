package server

import (
	"bytes"
	"encoding/hex"
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"orch/agent/api"
	"orch/fsm"
)

// A node may report on itself and forward the requests of authorized users. Everything else is
// reserved for the leader.
func TestProposalAuthorization(t *testing.T) {
	n, _ := startLeader(t)
	for _, p := range []fsm.User{{Name: "ada", Role: fsm.RoleAdmin, Key: "ka"}, {Name: "dan", Role: fsm.RoleDeploy, Key: "kd"}} {
		if _, err := n.ProposeHere(t.Context(), fsm.Grant{User: p}); err != nil {
			t.Fatal(err)
		}
	}
	v := n.View()
	caller := api.Identity{Name: "node n2", Node: "n2", Key: "k2"}
	grant := func(by string) fsm.Command {
		return fsm.Grant{User: fsm.User{Name: "eve", Role: fsm.RoleAdmin, By: by}}
	}
	for name, x := range map[string]struct {
		c   fsm.Command
		may bool
	}{
		"its row":                     {fsm.Observe{Node: "n2"}, true},
		"another's row":               {fsm.Observe{Node: "n1"}, false},
		"its turns":                   {fsm.TakeTurns{Node: "n2"}, true},
		"another's turns":             {fsm.TakeTurns{Node: "n1"}, false},
		"its batch of turns":          {fsm.TakeTurnBatch{Node: "n2"}, true},
		"another's batch of turns":    {fsm.TakeTurnBatch{Node: "n1"}, false},
		"turns without a node":        {fsm.TakeTurns{}, false},
		"its record":                  {fsm.PutNode{Node: fsm.Node{ID: "n2", Key: "k2"}}, true},
		"its record with another key": {fsm.PutNode{Node: fsm.Node{ID: "n2", Key: "k9"}}, false},
		"another's record":            {fsm.PutNode{Node: fsm.Node{ID: "n1", Key: "k2"}}, false},
		"a joiner":                    {fsm.Admit{}, true},
		"that it leaves":              {fsm.SetNodeStatus{ID: "n2", Status: fsm.NodeDraining, By: "root on n2"}, true},
		"that another leaves":         {fsm.SetNodeStatus{ID: "n1", Status: fsm.NodeDraining, By: "root on n2"}, false},
		"that another is dead":        {fsm.SetNodeStatus{ID: "n1", Status: fsm.NodeDead, By: "root on n2"}, false},
		"that it is alive":            {fsm.SetNodeStatus{ID: "n2", Status: fsm.NodeAlive, By: "root on n2"}, false},
		"a removal":                   {fsm.SetNodeStatus{ID: "n1", Status: fsm.NodeLeft, Revoke: true, By: "ada"}, true},
		"a grant by its root":         {grant("root on n2"), true},
		"a grant by an admin":         {grant("ada"), true},
		"a grant without an author":   {grant(""), false},
		"by another's root":           {grant("root on n1"), false},
		"by an unknown user":          {grant("eve"), false},
		"by a deployer":               {grant("dan"), false},
		"a deployment":                {fsm.ManualScale{Service: "acts", By: "dan"}, true},
		"a move by a deployer":        {fsm.MoveVolume{Key: "data", By: "dan"}, true},
		"abandoning by a deployer":    {fsm.MoveVolume{Key: "data", Abandon: true, By: "dan"}, false},
		"abandoning by an admin":      {fsm.MoveVolume{Key: "data", Abandon: true, By: "ada"}, true},
		"an import by a deployer":     {fsm.ImportVolume{Key: "data", By: "dan"}, false},
		"a checkpoint by a deployer":  {fsm.BeginCheckpoint{By: "dan"}, true},
		"its stored checkpoint":       {fsm.ReportCheckpoint{Node: "n2"}, true},
		"another's stored checkpoint": {fsm.ReportCheckpoint{Node: "n1"}, false},
		"a rollback by a deployer":    {fsm.RollBackProject{By: "dan"}, true},
		"with data by a deployer":     {fsm.BeginDataRollback{By: "dan"}, false},
		"with data by an admin":       {fsm.BeginDataRollback{By: "ada"}, true},
		"a phase of a rollback":       {fsm.AdvanceDataRollback{}, false},
		"a start within a rollback":   {fsm.StopService{Rollback: 7, By: "ada"}, false},
		"a restore within a rollback": {fsm.BeginRestore{Rollback: 7, By: "ada"}, false},
		"a placement":                 {fsm.Place{Service: "acts", Node: "n2"}, false},
		"a health result":             {fsm.SetStatus{}, false},
		"a stop":                      {fsm.Stop{}, false},
		"another cluster":             {fsm.InitCluster{By: "root on n2"}, false},
		"a CA":                        {fsm.AddAuthority{By: "ada"}, true},
		"setting the signing CA":      {fsm.SetSigner{}, false},
		"dropping a CA":               {fsm.DropAuthority{}, false},
		"other gossip keys":           {fsm.SetGossipKeys{Keys: []fsm.GossipKey{{ID: "mine"}}, By: "ada"}, false},
	} {
		if err := authorizeProposal(caller, v, x.c); (err == nil) != x.may || err != nil && !errors.Is(err, api.ErrForbidden) {
			t.Errorf("%s: %v", name, err)
		}
	}
	// The route enforces it too.
	h := newTestServer(n, WithIdentify(func(*http.Request) api.Identity { return caller })).routes()
	data, err := fsm.Encode(0, grant("root on n1"))
	if err != nil {
		t.Fatal(err)
	}
	w := httptest.NewRecorder()
	if h.ServeHTTP(w, httptest.NewRequest("POST", "/v1/propose", bytes.NewReader(data))); w.Code != http.StatusForbidden {
		t.Errorf("%d %s", w.Code, w.Body)
	}
}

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
	files, err := filepath.Glob("../../../fsm/testdata/[0-9]*-*.hex")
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
		fromStranger := authorizeProposal(api.Identity{Node: "stranger"}, v, c)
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
			reporter := api.Identity{Node: reflect.ValueOf(c).FieldByName("Node").String()}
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
		if err := authorizeProposal(api.Identity{Node: "n2"}, fsm.NewStore().View(), x.c); (err == nil) != x.may {
			t.Errorf("%s: %v, want allowed = %t", name, err, x.may)
		}
	}
}

func TestNodeReportsOnlyItsOwnOOMKills(t *testing.T) {
	for node, want := range map[string]error{"n1": nil, "n2": api.ErrForbidden} {
		note := fsm.Note{What: fsm.EventOOMKilled, Node: node}
		if err := authorizeProposal(api.Identity{Node: "n1"}, fsm.NewStore().View(), note); !errors.Is(err, want) {
			t.Errorf("n1 reports a kill on %s: %v, want %v", node, err, want)
		}
	}
}
