package agent

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"orch/agent/api"
	"orch/agent/cluster"
	"orch/agent/cluster/auth"
	"orch/agent/cluster/datadir"
	"orch/fsm"
	"orch/scripts/testkit/fixture"
	"orch/scripts/testkit/testutil"
)

// Without a quorum a node serves from its saved view and reports what is impaired. It is ready only
// when the quorum is back.
func TestReadyOnlyWhenCaughtUp(t *testing.T) {
	nodes := startCluster(t, "n1", "n2")
	one, two := nodes[0], nodes[1]
	one.waitFor("ready", one.checkReady)
	two.waitFor("ready", two.checkReady)
	two.stop()
	one.stop()
	one.start()
	one.waitFor("it serves from its last view", func(context.Context) error {
		c, err := net.Dial("tcp", one.cfg.ProxyAddr)
		if err == nil {
			c.Close()
		}
		return err
	})
	// On a busy machine n2 may run long enough without gossip to be declared dead.
	var s api.Status
	missing := func() api.Impairment {
		if i := findImpairment(s, "gossip"); i.What != "" {
			return i
		}
		return findImpairment(s, "node")
	}
	one.waitFor("it reports the missing node", func(ctx context.Context) (err error) {
		if s, err = one.Status(ctx); err == nil && missing().What == "" {
			err = fmt.Errorf("n2 is not reported: %+v", s.Impaired)
		}
		return err
	})
	if i := findImpairment(s, "no leader"); i.Since.IsZero() || !strings.Contains(i.Reason, "n2 ") {
		t.Errorf("%+v", s.Impaired)
	}
	if i := missing(); i.Since.IsZero() {
		t.Errorf("%+v", i)
	}
	one.waitFor("it reports that it has no leader", func(ctx context.Context) error {
		if r, err := one.Report(ctx); err != nil || !r.NoLeader {
			return fmt.Errorf("%+v, %v", r, err)
		}
		return nil
	})
	for _, p := range s.Pending {
		if p.DueInMS != 0 || !strings.Contains(p.Reason, "waiting for a leader") {
			t.Errorf("without a leader: %+v", p)
		}
	}
	if err := one.checkReady(t.Context()); err == nil {
		t.Error("ready before it has caught up")
	}
	two.start()
	one.waitFor("ready", one.checkReady)
	two.waitFor("ready", two.checkReady)
	if s, err := one.Status(t.Context()); err != nil || findImpairment(s, "no leader").What != "" {
		t.Errorf("%v: %+v", err, s.Impaired)
	}
	if r, err := one.Report(t.Context()); err != nil || r.NoLeader {
		t.Errorf("%v: %+v", err, r)
	}
}

func findImpairment(s api.Status, what string) api.Impairment {
	for _, i := range s.Impaired {
		if i.What == what {
			return i
		}
	}
	return api.Impairment{}
}

// A lost machine is reinstalled under a new name before the old node is removed or declared dead.
// While the old node is alive, its address is rejected. The new names sort first and last.
func TestNewNameAtAnOldAddress(t *testing.T) {
	testutil.SlowTier(t)
	nodes := startCluster(t, "n1", "n2", "n3")
	one, old := nodes[0], nodes[2]
	token, err := one.JoinToken(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for _, newID := range []string{"n0", "n9"} {
		id := old.cfg.NodeID
		if err := joinWithAPIAddr(t, newID, old.cfg.APIAddr, one.cfg.APIAddr, token.Token); !errors.Is(err, fsm.ErrAddrInUse) || !strings.Contains(err.Error(), "node "+id) {
			t.Errorf("%s at the address of %s, which is alive: %v", newID, id, err)
		}
		old.stop()
		d := startNode(t, newID, old.cfg.Addr)
		if _, err := d.Join(t.Context(), one.cfg.APIAddr, token.Token); err != nil {
			t.Fatal(err)
		}
		d.waitFor("ready", d.checkReady)
		one.waitForNode(newID, func(n api.NodeInfo) bool { return n.Role == "voter" && n.Status == fsm.NodeAlive && n.AppliedIndex > 0 })
		one.waitForNode(id, func(n api.NodeInfo) bool { return n.Role == "nonvoter" && n.Status == fsm.NodeDead })
		nodes[1].waitForNode(newID, func(n api.NodeInfo) bool { return n.Role == "voter" })
		old = d
	}
}

// joinWithAPIAddr tries to join as a node that claims an API address without listening on it.
func joinWithAPIAddr(t *testing.T, id, apiAddr, via, token string) error {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	_, err := openMember(t, id, apiAddr).Joiner.Join(ctx, via, token)
	return err
}

// openMember opens the Raft log of a node that runs nothing else.
func openMember(t *testing.T, id, apiAddr string, options ...func(*cluster.Config)) *cluster.Member {
	t.Helper()
	ip, dir := nextLoopback(), fixture.OpenDir(t, filepath.Join(t.TempDir(), "data"))
	cfg := cluster.Config{
		NodeID: id, DataDir: dir.Path, Addr: ip, APIAddr: apiAddr, RaftAddr: ip + ":7481", Profile: "lan",
		Logger: slog.New(slog.DiscardHandler), Registry: prometheus.NewRegistry(),
	}
	for _, option := range options {
		option(&cfg)
	}

	member, err := cluster.Load(t.Context(), dir, cfg)
	if err == nil {
		err = member.OpenLog()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { closeLog(t, member.Views.Raft) })
	return member
}

// A node that was down while it was leaving finishes the leave at its next start, even if it does
// not know that it has left.
func TestLeaveContinuesAfterRestart(t *testing.T) {
	testutil.SlowTier(t)
	nodes := startCluster(t, "n1", "n2", "n3")
	one, three := nodes[0], nodes[2]
	propose := three.peerProposer(one, nodes[1])
	three.stop()
	one.waitForNode("n3", func(n api.NodeInfo) bool { return n.Status == fsm.NodeDead })
	one.waitFor("n3 is marked as leaving", func(ctx context.Context) error {
		return propose(ctx, fsm.SetNodeStatus{ID: "n3", Seen: math.MaxInt64, Status: fsm.NodeDraining, Reason: "it was asked to leave", By: "root on n3"})
	})
	// It is declared dead before the leader checks which nodes can leave, unless a pass runs in
	// between.
	one.waitForNode("n3", func(n api.NodeInfo) bool { return n.Status == fsm.NodeDead || n.Status == fsm.NodeLeft })
	for _, when := range []string{"while leaving", "after leaving"} {
		three.runUntilExit(when)
		if n, err := one.nodeInfo(t.Context(), "n3"); err != nil || n.Status != fsm.NodeLeft {
			t.Errorf("%s: %+v, %v", when, n, err)
		}
		aside, err := filepath.Glob(filepath.Join(three.cfg.DataDir, "left-*", "*"))
		if err != nil || len(aside) < 2 {
			t.Fatalf("%s: its data are not set aside: %v, %v", when, aside, err)
		}
		for _, path := range aside { // as if it had not learned that it left
			if err := os.Rename(path, filepath.Join(three.cfg.DataDir, filepath.Base(path))); err != nil {
				t.Fatal(err)
			}
		}
	}
}

// A restarted node applies its log only once a leader has confirmed it. Until then it must not
// claim that it is in no cluster.
func TestLeaveWaitsForTheLogAfterRestart(t *testing.T) {
	testutil.SlowTier(t)
	nodes := startCluster(t, "n1", "n2", "n3")
	for _, n := range nodes {
		n.stop()
	}
	nodes[2].start()
	if err := nodes[2].Leave(t.Context()); !errors.Is(err, api.ErrNoLeader) {
		t.Errorf("leave without a leader = %v, want %v", err, api.ErrNoLeader)
	}
}

// runUntilExit runs a stopped node until it exits on its own.
func (tn *testNode) runUntilExit(when string) {
	tn.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
	defer cancel()
	if err := Run(ctx, tn.runConfig()); err != nil || ctx.Err() != nil {
		tn.t.Fatalf("%s did not exit %s: %v, %v", tn.cfg.NodeID, when, err, ctx.Err())
	}
}

// The leader of two nodes can be removed by force, because the other is then a quorum. The removal
// is rejected if the others have no quorum.
func TestRemoveByForce(t *testing.T) {
	testutil.SlowTier(t)
	nodes := startCluster(t, "n1", "n2", "n3")
	one, two, three := nodes[0], nodes[1], nodes[2]
	three.stop()
	one.waitForNode("n3", func(n api.NodeInfo) bool { return n.Status == fsm.NodeDead })
	_, err := one.RemoveNode(t.Context(), "n2", true)
	if err == nil || !strings.Contains(err.Error(), "n3 is dead") || !strings.Contains(err.Error(), "orchctl recover") {
		t.Fatalf("%v", err)
	}
	if _, err := one.RemoveNode(t.Context(), "n3", false); err != nil {
		t.Fatal(err)
	}
	one.waitFor("two are left", func(ctx context.Context) error {
		nodes, err := one.Nodes(ctx)
		if err == nil && len(nodes) != 2 {
			err = fmt.Errorf("%+v", nodes)
		}
		return err
	})
	one.waitFor("n2 is the leader", func(ctx context.Context) error {
		if err := one.Transfer(ctx, "n2"); err != nil {
			return err
		}
		n, err := one.nodeInfo(ctx, "n2")
		if err == nil && n.Role != "leader" {
			err = fmt.Errorf("%+v", n)
		}
		return err
	})
	one.waitFor("n2 is removed, once n3 is out of Raft", func(ctx context.Context) error {
		_, err := one.RemoveNode(ctx, "n2", true)
		return err
	})
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	if _, err := one.NewJoinToken(ctx, time.Hour, 1); err != nil {
		t.Errorf("the remaining node cannot commit: %v", err)
	}
	two.waitFor("n2 has stopped", func(ctx context.Context) error {
		if two.Healthy(ctx) == nil {
			return errors.New("still running")
		}
		return nil
	})
	// A node that was removed while it was down sets its data aside too.
	three.runUntilExit("removed while it was down")
	if aside, err := filepath.Glob(filepath.Join(three.cfg.DataDir, "left-*", datadir.IdentityFile)); err != nil || len(aside) != 1 {
		t.Errorf("its data are not set aside: %v, %v", aside, err)
	}
}

// The node reports its exclusion, keeps its data, and cannot be recovered while the others are
// running.
func TestNodeLeftOutOfRecoveryIsExcluded(t *testing.T) {
	testutil.SlowTier(t)
	nodes := startCluster(t, "n1", "n2", "n3")
	one, three := nodes[0], nodes[2]
	three.stop()
	nodes[1].stop()
	one.waitFor("n1 recovers alone", func(ctx context.Context) error {
		p, err := one.Recovery(ctx)
		if err == nil && p.Refused != "" {
			err = errors.New(p.Refused)
		}
		if err == nil {
			_, err = one.Recover(ctx, api.RecoverRequest{ClusterID: p.ClusterID, Term: p.Position.Term, Index: p.Position.Index})
		}
		return err
	})
	one.waitForNode("n3", func(n api.NodeInfo) bool { return n.Status == fsm.NodeLeft })
	three.start()
	three.waitFor("n3 reports its exclusion", func(ctx context.Context) error {
		s, err := three.Status(ctx)
		if err == nil && findImpairment(s, "excluded").Since.IsZero() {
			err = fmt.Errorf("%+v", s.Impaired)
		}
		return err
	})
	p, err := three.Recovery(t.Context())
	if err != nil || !strings.Contains(p.Refused, "reports that this node has left") {
		t.Errorf("%q, %v", p.Refused, err)
	}
}

// peerClient returns a client for another node that uses this node's credentials.
func (tn *testNode) peerClient(other *testNode) *api.Client {
	tn.t.Helper()
	s, err := tn.Status(tn.t.Context())
	if err != nil {
		tn.t.Fatal(err)
	}
	c, err := (&datadir.Dir{Path: tn.cfg.DataDir}).Credentials(s.ClusterID)
	if err != nil {
		tn.t.Fatal(err)
	}
	keys := auth.NewManager(tn.cfg.NodeID, nil, func() *fsm.State { return &fsm.State{} }, nil)
	keys.SetCredentials(c, nil, nil)
	client := api.NewClient(other.cfg.APIAddr, &http.Transport{DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) {
		return keys.DialRaft(ctx, addr, other.cfg.NodeID)
	}})
	tn.t.Cleanup(client.Close)
	return client
}

// peerProposer returns a function that proposes, with this node's credentials, to whichever of the
// others is the leader.
func (tn *testNode) peerProposer(others ...*testNode) func(context.Context, fsm.Command) error {
	var clients []*api.Client
	for _, o := range others {
		clients = append(clients, tn.peerClient(o))
	}
	return func(ctx context.Context, command fsm.Command) error {
		var all error
		for _, c := range clients {
			try, cancel := context.WithTimeout(ctx, 2*time.Second)
			_, err := c.Propose(try, command)
			cancel()
			if err == nil {
				return nil
			}
			all = errors.Join(all, err)
		}
		return all
	}
}

// A removal is interrupted after the voter was removed. The same command finishes it, even if the
// leader has made the node a voter again.
func TestInterruptedForcedRemovalCanBeRepeated(t *testing.T) {
	testutil.SlowTier(t)
	for name, wait := range map[string]bool{"at once": false, "after it is a voter again": true} {
		t.Run(name, func(t *testing.T) {
			nodes := startCluster(t, "n1", "n2", "n3")
			one, two := nodes[0], nodes[1]
			one.waitFor("only the voter is removed", func(ctx context.Context) error { return two.peerClient(one).RemoveVoter(ctx, "n3") })
			if wait {
				one.waitForNode("n3", func(n api.NodeInfo) bool { return n.Role == "voter" })
			}
			two.waitFor("it is finished", func(ctx context.Context) error { _, err := two.RemoveNode(ctx, "n3", true); return err })
			one.waitFor("two nodes are left, and can commit", func(ctx context.Context) error {
				nodes, err := one.Nodes(ctx)
				if err == nil && len(nodes) != 2 {
					return fmt.Errorf("%+v", nodes)
				}
				_, err2 := one.NewJoinToken(ctx, time.Hour, 1)
				return errors.Join(err, err2)
			})
		})
	}
}
