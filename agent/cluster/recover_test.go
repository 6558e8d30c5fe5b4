package cluster

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"orch/agent/api"
	"orch/agent/cluster/consensus"
	"orch/agent/cluster/datadir"
	"orch/fsm"
	"orch/scripts/testkit/testutil"
)

// A cluster is never recovered while it has a quorum, or from an older log than another survivor's.
func TestRecoveryObstacles(t *testing.T) {
	at := func(term, index uint64) api.LogPosition { return api.LogPosition{Term: term, Index: index} }
	lost := func(id string) api.Survivor { return api.Survivor{ID: id, Voter: true} }
	alive := func(id string, h api.LogPosition) api.Survivor {
		return api.Survivor{ID: id, Voter: true, Reachable: true, Position: h}
	}
	for name, c := range map[string]struct {
		p    api.Recovery
		want string // empty if the recovery is allowed
	}{
		"the only one of three":               {api.Recovery{Position: at(2, 9), Members: []api.Survivor{lost("n2"), lost("n3")}}, ""},
		"a leader":                            {api.Recovery{Leader: "n2", Members: []api.Survivor{lost("n2"), lost("n3")}}, "node n2 is the leader"},
		"two of three":                        {api.Recovery{Position: at(2, 9), Members: []api.Survivor{alive("n2", at(1, 1)), lost("n3")}}, "2 of 3 voters respond"},
		"two of four are no majority":         {api.Recovery{Position: at(2, 9), Members: []api.Survivor{alive("n2", at(2, 8)), lost("n3"), lost("n4")}}, ""},
		"another holds a later index":         {api.Recovery{Node: "n1", Position: at(2, 9), Members: []api.Survivor{alive("n2", at(2, 10)), lost("n3"), lost("n4")}}, "node n2 has a newer log (term 2, index 10)"},
		"another holds a later term":          {api.Recovery{Node: "n1", Position: at(2, 9), Members: []api.Survivor{alive("n2", at(3, 4)), lost("n3"), lost("n4")}}, "node n2 has a newer log"},
		"one that is lost has a newer log":    {api.Recovery{Position: at(2, 9), Members: []api.Survivor{{ID: "n2", Voter: true, Position: at(9, 99)}, lost("n3")}}, ""},
		"a non-voter has a newer log":         {api.Recovery{Node: "n1", Position: at(2, 9), Members: []api.Survivor{{ID: "n2", Reachable: true, Position: at(2, 10)}, lost("n3")}}, "node n2 has a newer log"},
		"a non-voter makes no majority":       {api.Recovery{Position: at(2, 9), Members: []api.Survivor{{ID: "n2", Reachable: true, Position: at(2, 9)}, lost("n3")}}, ""},
		"another one has a leader":            {api.Recovery{Node: "n1", Position: at(2, 9), Members: []api.Survivor{{ID: "n2", Reachable: true, Position: at(2, 9), Leader: "n4"}, lost("n3"), lost("n4")}}, "node n2 follows the leader n4"},
		"another one still follows this node": {api.Recovery{Node: "n1", Position: at(2, 9), Members: []api.Survivor{{ID: "n2", Reachable: true, Position: at(2, 9), Leader: "n1"}, lost("n3"), lost("n4")}}, ""},
		"alone in its cluster":                {api.Recovery{Position: at(2, 9)}, "1 of 1 voters respond"},
	} {
		if got := recoveryObstacle(c.p, false, true); !strings.Contains(got, c.want) || (c.want == "") != (got == "") {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
	p := api.Recovery{Node: "n1", Position: at(2, 9), Members: []api.Survivor{lost("n2"), lost("n3")}}
	if got := recoveryObstacle(p, true, true); !strings.Contains(got, "the disk of node n1 is not writable") {
		t.Errorf("its disk is full: %q", got)
	}
	p = api.Recovery{Node: "n1", Position: at(2, 9), Members: []api.Survivor{alive("n2", at(2, 9)), lost("n3")}}
	if got := recoveryObstacle(p, false, false); got != "" {
		t.Errorf("one of two voters responds, and this node is not a voter: %q", got)
	}
}

// newSurvivor returns a member with only what a recovery needs: a data directory, a log and a
// state.
func newSurvivor(t *testing.T) *stoppedMember {
	t.Helper()
	c := Config{NodeID: "n1", DataDir: filepath.Join(t.TempDir(), "data")}
	n := newStoppedMember(t, c, fsm.NewStore())
	n.nodeCtx = t.Context()
	n.Identity.Dir = openDir(t, c.DataDir)
	timings, err := consensus.Profile("lan")
	if err != nil {
		t.Fatal(err)
	}
	m := &stateMachine{Store: n.Store, clock: n.Clock}
	if n.Raft, err = consensus.Open(consensus.Config{ID: c.NodeID, Addr: "127.0.0.1:0", Dir: c.DataDir, Timings: timings}, m); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { closeLog(t, n.Raft) })
	if err := n.Identity.Save(datadir.Identity{ClusterID: "c", NodeID: c.NodeID}); err != nil {
		t.Fatal(err)
	}
	return n
}

// loseQuorum adds a voter that does not exist.
func (m *stoppedMember) loseQuorum(t *testing.T) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	if err := m.Raft.Bootstrap(ctx); err != nil {
		t.Fatal(err)
	}
	for _, c := range []fsm.Command{
		fsm.InitCluster{ClusterID: m.Identity.ClusterID()},
		fsm.PutNode{Node: fsm.Node{ID: "n1", APIAddr: "127.0.0.1:1", RaftAddr: m.Raft.Addr()}},
		fsm.PutNode{Node: fsm.Node{ID: "n2", APIAddr: "127.0.0.1:2", RaftAddr: "127.0.0.1:3"}},
	} {
		if err := m.proposeOnceLeader(ctx, c); err != nil {
			t.Fatal(err)
		}
	}
	if err := m.Raft.AddVoter(ctx, "n2", "127.0.0.1:3"); err != nil && !errors.Is(err, consensus.ErrUnknown) {
		t.Fatal(err)
	}
	testutil.WaitFor(t, "the node has lost leadership", func() bool { return m.recoverRequest(t).Index != 0 })
}

// recoverRequest returns the request to recover the current log, or a zero one if that is not
// allowed.
func (m *stoppedMember) recoverRequest(t *testing.T) api.RecoverRequest {
	t.Helper()
	p, err := m.Recovery(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if p.Refused != "" {
		return api.RecoverRequest{}
	}
	return api.RecoverRequest{ClusterID: p.ClusterID, Term: p.Position.Term, Index: p.Position.Index}
}

// checkEpoch checks the node's epoch in memory and on disk.
func (m *stoppedMember) checkEpoch(t *testing.T, epoch uint64) {
	t.Helper()
	id, _, err := m.Identity.Dir.ReadIdentity("n1")
	if err != nil || id.Epoch != epoch || id.Recovering != 0 || m.Identity.Epoch() != epoch || m.Identity.Get().Recovering != 0 {
		t.Errorf("epoch = %d, want %d; on disk %+v, %v", m.Identity.Epoch(), epoch, id, err)
	}
}

// Until Raft's files are rewritten, an interruption changes nothing. Afterwards the recovery
// completes even if the client has gone.
func TestInterruptedRecovery(t *testing.T) {
	n := newSurvivor(t)
	n.loseQuorum(t)
	gone, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := n.Recover(gone, n.recoverRequest(t), "ann"); !errors.Is(err, context.Canceled) {
		t.Errorf("with a cancelled request: %v", err)
	}
	n.checkEpoch(t, 0)

	snapshots := filepath.Join(n.Member.cfg.DataDir, "snapshots")
	if err := errors.Join(os.Rename(snapshots, snapshots+"-kept"), os.WriteFile(snapshots, nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	if _, err := n.Recover(t.Context(), n.recoverRequest(t), "ann"); err == nil || !strings.Contains(err.Error(), "nothing was changed") {
		t.Errorf("no snapshot can be written: %v", err)
	}
	n.checkEpoch(t, 0)
	if err := errors.Join(os.Remove(snapshots), os.Rename(snapshots+"-kept", snapshots)); err != nil {
		t.Fatal(err)
	}

	// A power failure before Raft's files are rewritten.
	if err := errors.Join(n.Identity.Update(func(id *datadir.Identity) { id.Recovering = 9 }), n.Recoverer.FinishInterrupted()); err != nil {
		t.Fatal(err)
	}
	n.checkEpoch(t, 0)

	request, cancelRequest := context.WithCancel(t.Context())
	defer cancelRequest()
	go func() {
		for tick := time.Tick(time.Millisecond); ; <-tick {
			if id, _, err := n.Identity.Dir.ReadIdentity("n1"); err != nil || id.Epoch > 0 || request.Err() != nil {
				cancelRequest()
				return
			}
		}
	}()
	p, err := n.Recover(request, n.recoverRequest(t), "ann")
	if err != nil || request.Err() == nil {
		t.Fatalf("%v; hung up: %v", err, request.Err())
	}
	n.checkEpoch(t, p.Epoch)
	v := n.Store.View()
	if lost, _ := v.Node("n2"); lost.Status != fsm.NodeLeft {
		t.Errorf("n2 is not left behind: %+v", lost)
	}
	if !slices.ContainsFunc(v.Events, func(e fsm.Event) bool { return e.Kind == "cluster-recovered" }) {
		t.Errorf("events %+v", v.Events)
	}

	// A power failure after that.
	if err := n.Identity.Update(func(id *datadir.Identity) { id.Epoch, id.Recovering = 0, p.Epoch }); err != nil {
		t.Fatal(err)
	}
	if err := n.Recoverer.FinishInterrupted(); err != nil {
		t.Fatal(err)
	}
	n.checkEpoch(t, p.Epoch)

	// node.json cannot be written at first, and can later.
	kept := n.Identity.Dir
	n.Identity.Dir = &datadir.Dir{Path: filepath.Join(n.Member.cfg.DataDir, "none")}
	if err := kept.SaveIdentity(datadir.Identity{ClusterID: n.Identity.ClusterID(), NodeID: "n1", Epoch: p.Epoch, Recovering: p.Epoch + 1}); err != nil {
		t.Fatal(err)
	}
	n.Identity.UpdateInMemory(func(id *datadir.Identity) { id.Recovering = p.Epoch + 1 })
	n.commitEpoch(p.Epoch + 1)
	n.retrySaveEpoch()
	if n.Identity.Epoch() != p.Epoch+1 {
		t.Errorf("epoch in memory = %d, want the new one", n.Identity.Epoch())
	}
	n.Identity.Dir = kept
	n.retrySaveEpoch()
	n.checkEpoch(t, p.Epoch+1)
}

// A survivor learns of the recovery from another that already follows. It stays excluded until it
// follows too, even if gossip stops reporting the epoch, and is never excluded while it is
// switching.
func TestSurvivorIsExcludedUntilItFollows(t *testing.T) {
	n := newSurvivor(t)
	excluded := func() bool {
		return slices.ContainsFunc(n.Raft.Status().Impaired, func(i consensus.Impairment) bool { return i.What == "excluded" })
	}
	follow := func(ctx context.Context, epoch uint64) error {
		return n.Follow(ctx, api.FollowRequest{ClusterID: n.Identity.ClusterID(), Node: "n2", Epoch: epoch})
	}
	n.Identity.Transition.Lock()
	if excludedBy := n.applyEpoch(0, "n3", 5); excludedBy != 0 || excluded() {
		t.Errorf("while switching: excluded by epoch %d", excludedBy)
	}
	n.Identity.Transition.Unlock()
	excludedBy := n.applyEpoch(0, "n3", 5)
	if excludedBy != 5 || !excluded() || !n.Identity.Excluded.Load() {
		t.Errorf("left behind: excluded by epoch %d", excludedBy)
	}
	if excludedBy = n.applyEpoch(excludedBy, "", 0); excludedBy != 5 || !excluded() {
		t.Errorf("epoch gone from gossip: excluded by epoch %d", excludedBy)
	}
	gone, cancel := context.WithCancel(t.Context())
	cancel()
	if err := follow(gone, 5); !errors.Is(err, context.Canceled) {
		t.Errorf("Follow with a cancelled request: %v", err)
	}
	for range 2 { // the response may be lost
		if err := follow(t.Context(), 5); err != nil {
			t.Fatal(err)
		}
	}
	if err := follow(t.Context(), 4); !errors.Is(err, api.ErrBadRequest) {
		t.Errorf("follows an older recovery: %v", err)
	}
	n.checkEpoch(t, 5)
	if excludedBy = n.applyEpoch(excludedBy, "n3", 5); excludedBy != 0 || excluded() || n.Identity.Excluded.Load() {
		t.Errorf("after following: excluded by epoch %d", excludedBy)
	}
	if excludedBy = n.applyEpoch(excludedBy, "n3", 6); excludedBy != 6 || !excluded() {
		t.Errorf("left behind by the next recovery: excluded by epoch %d", excludedBy)
	}
}

func TestRecoveryOutlivesItsRequest(t *testing.T) {
	nodeCtx, stopNode := context.WithCancel(t.Context())
	request, cancelRequest := context.WithCancel(t.Context())
	ctx, cancel := (&Recoverer{nodeCtx: nodeCtx}).detachContext(request)
	defer cancel()
	cancelRequest()
	if ctx.Err() != nil {
		t.Error("the context was cancelled with the request")
	}
	stopNode()
	select {
	case <-ctx.Done():
	case <-time.After(testTimeout):
		t.Error("the context was not cancelled with the node")
	}
}

// An epoch written by an earlier release counts as completed, and later epochs are higher.
func TestEpochsLoadAndIncrease(t *testing.T) {
	f := openDir(t, filepath.Join(t.TempDir(), "data"))
	if err := os.WriteFile(filepath.Join(f.Path, datadir.IdentityFile), []byte(`{"cluster_id": "c", "node_id": "n1", "peers": null, "epoch": 1}`), 0o600); err != nil {
		t.Fatal(err)
	}
	if id, _, err := f.ReadIdentity("n1"); err != nil || id.Epoch != 1 || id.Recovering != 0 {
		t.Errorf("%+v, %v", id, err)
	}
	if got := nextEpoch(1, 1000); got != 1000 {
		t.Errorf("after 1 comes %d", got)
	}
	if got := nextEpoch(2000, 1000); got != 2001 {
		t.Errorf("with a clock that is behind, after 2000 comes %d", got)
	}
}
