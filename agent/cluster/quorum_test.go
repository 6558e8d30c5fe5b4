package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"orch/agent/api"
	"orch/agent/cluster/consensus"
	"orch/agent/cluster/datadir"
	"orch/fsm"
	"orch/scripts/testkit/testutil"
)

// testQuorum is three Raft voters, each with a stopped Member and an API whose report the test
// sets.
type testQuorum struct {
	t       *testing.T
	nodes   []*stoppedMember // the first is the leader
	mu      sync.Mutex
	reports map[string]api.Report
}

func newTestQuorum(t *testing.T) *testQuorum {
	t.Helper()
	q := &testQuorum{t: t, reports: map[string]api.Report{}}
	timings, err := consensus.Profile("lan")
	if err != nil {
		t.Fatal(err)
	}
	commands := []fsm.Command{fsm.InitCluster{ClusterID: "c"}}
	for _, id := range []string{"n1", "n2", "n3"} {
		n := newStoppedMember(t, Config{NodeID: id}, fsm.NewStore())
		addr := testutil.ReserveAddr() // the others still dial it after the node has stopped
		if n.Raft, err = consensus.Open(consensus.Config{ID: id, Addr: addr,
			Dir: filepath.Join(testutil.TempDir(t), id), Timings: timings}, fsm.NewStore()); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { closeLog(t, n.Raft) })
		n.Identity.UpdateInMemory(func(at *datadir.Identity) { at.ClusterID = "c" })
		n.Peers.localReport = func() api.Report { return api.Report{Node: id} }
		n.Peers.transport.DialContext = (&net.Dialer{}).DialContext
		t.Cleanup(n.Peers.Close)
		commands = append(commands, fsm.PutNode{Node: fsm.Node{ID: id, RaftAddr: n.Raft.Addr(), APIAddr: q.serveReports(id)}})
		q.nodes = append(q.nodes, n)
	}
	for _, n := range q.nodes {
		for i, c := range commands {
			applyCommand(t, n.Store, uint64(i+1), c)
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	one := q.nodes[0].Raft
	if err := one.Bootstrap(ctx); err != nil {
		t.Fatal(err)
	}
	testutil.WaitFor(q.t, "n1 is the leader", func() bool { return one.Barrier(ctx) == nil })
	for _, n := range q.nodes[1:] {
		if err := one.AddVoter(ctx, n.Member.cfg.NodeID, n.Raft.Addr()); err != nil {
			t.Fatal(err)
		}
	}
	for _, n := range q.nodes {
		testutil.WaitFor(q.t, "the node knows the leader and the voters", func() bool {
			members, err := n.Raft.Members()
			return err == nil && len(members) == 3 && n.Leader() == "n1"
		})
	}
	return q
}

// serveReports starts an API that returns a node's report, or 503 if it has none, and returns its
// address.
func (q *testQuorum) serveReports(id string) string {
	q.setReport(api.Report{Node: id})
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		q.mu.Lock()
		defer q.mu.Unlock()
		if q.reports[id].Node == "" {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		json.NewEncoder(w).Encode(q.reports[id])
	}))
	q.t.Cleanup(s.Close)
	return strings.TrimPrefix(s.URL, "http://")
}

func (q *testQuorum) setReport(r api.Report) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.reports[r.Node] = r
}

// checkVoterKept checks that the leader refuses to remove a voter for this reason, and can still
// commit.
func (q *testQuorum) checkVoterKept(id, reason string) {
	q.t.Helper()
	ctx, cancel := context.WithTimeout(q.t.Context(), testTimeout)
	defer cancel()
	err := q.nodes[0].RemoveVoter(ctx, id)
	if !errors.Is(err, api.ErrBadRequest) || !strings.Contains(err.Error(), reason) || !strings.Contains(err.Error(), "start or repair") {
		q.t.Errorf("%v, want %q", err, reason)
	}
	if err := q.nodes[0].Raft.Barrier(ctx); err != nil {
		q.t.Errorf("the quorum is lost: %v", err)
	}
}

// The leader removes a voter only if the others have a quorum without it.
func TestVoterNeededForQuorumIsKept(t *testing.T) {
	q := newTestQuorum(t)
	one, two, three := q.nodes[0], q.nodes[1], q.nodes[2]
	q.setReport(api.Report{Node: "n2", Fenced: true})
	q.checkVoterKept("n3", "n2 is fenced")
	q.setReport(api.Report{Node: "n2", NoLeader: true})
	q.checkVoterKept("n3", "n2 has no contact with the leader")
	q.mu.Lock()
	q.reports["n2"] = api.Report{}
	q.mu.Unlock()
	q.checkVoterKept("n3", "n2 does not respond")
	q.setReport(api.Report{Node: "n2"})
	for _, c := range []struct {
		at *stoppedMember
		id string
	}{{three, "n2"}, {one, "n1"}} {
		if err := c.at.RemoveVoter(t.Context(), c.id); !errors.Is(err, api.ErrNoLeader) {
			t.Errorf("%s removed voter %s: %v", c.at.Member.cfg.NodeID, c.id, err)
		}
	}
	closeLog(t, two.Raft) // its Raft port is closed, but its API still responds
	testutil.WaitFor(q.t, "heartbeats fail", func() bool { return len(one.Raft.Silent()) == 1 })
	q.checkVoterKept("n3", "n2 has no contact with the leader")
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	if err := one.RemoveVoter(ctx, "n2"); err != nil { // the quorum does not need n2
		t.Fatal(err)
	}
	if err := one.RemoveVoter(ctx, "n3"); err != nil {
		t.Fatal(err)
	}
	if members, err := one.Raft.Members(); err != nil || len(members) != 1 || one.Raft.Barrier(ctx) != nil {
		t.Errorf("%+v, %v", members, err)
	}
}

// Such a voter is neither a transfer target nor part of a quorum, as long as there is a leader.
func TestVoterCutOffFromLeaderIsUnhealthy(t *testing.T) {
	q := newTestQuorum(t)
	one, three := q.nodes[0], q.nodes[2]
	reports := map[string]api.Report{"n1": {Node: "n1"}, "n2": {Node: "n2", NoLeader: true}, "n3": {Node: "n3"}}
	voters, unhealthy, err := three.UnhealthyVoters(three.Store.View(), reports)
	if err != nil || len(voters) != 3 || len(unhealthy) != 1 || !strings.Contains(unhealthy["n2"], "7481") {
		t.Fatalf("%v, %v, %v", voters, unhealthy, err)
	}
	if lost := QuorumObstacle(voters, unhealthy, "n1"); !strings.Contains(lost, "n2 has no contact with the leader") {
		t.Errorf("QuorumObstacle without the leader = %q, want n2", lost)
	}
	if to := transferTarget(voters, unhealthy, "n1", "n2"); to != "n3" {
		t.Errorf("transferTarget on n2 = %q, want n3", to)
	}
	closeLog(t, one.Raft)
	closeLog(t, q.nodes[1].Raft)
	testutil.WaitFor(q.t, "there is no leader", func() bool { return three.Leader() == "" })
	reports["n3"] = api.Report{Node: "n3", NoLeader: true}
	if _, unhealthy, err := three.UnhealthyVoters(three.Store.View(), reports); err != nil || len(unhealthy) != 0 {
		t.Errorf("without a leader: unhealthy = %v, %v; want none", unhealthy, err)
	}
}
