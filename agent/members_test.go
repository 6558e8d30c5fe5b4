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

	"orch/agent/api"
	"orch/agent/pki"
	"orch/fsm"
)

// TestReadyOnlyWhenCaughtUp: a node without a quorum serves from its last view, says what
// is impaired since when, and is ready when it has its cluster again.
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
	// On a busy machine n2 lives long enough, without gossip, to agree that it is dead.
	var s api.Status
	missing := func() api.Impairment {
		if i := findImpairment(s, "gossip"); i.What != "" {
			return i
		}
		return findImpairment(s, "node")
	}
	one.waitFor("it says what is impaired", func(ctx context.Context) (err error) {
		if s, err = one.Status(ctx); err == nil && missing().What == "" {
			err = fmt.Errorf("n2 is missing, and it says %+v", s.Impaired)
		}
		return err
	})
	if i := findImpairment(s, "no leader"); i.Since.IsZero() || !strings.Contains(i.Reason, "n2 ") {
		t.Errorf("%+v", s.Impaired)
	}
	if i := missing(); i.Since.IsZero() {
		t.Errorf("%+v", i)
	}
	one.waitFor("it reports that it hears no leader", func(ctx context.Context) error {
		if r, err := one.Report(ctx); err != nil || !r.NoLeader {
			return fmt.Errorf("%+v, %v", r, err)
		}
		return nil
	})
	for _, p := range s.Pending {
		if p.DueInMS != 0 || !strings.Contains(p.Reason, "waits for a leader") {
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

// TestNewNameAtAnOldAddress: a machine that was lost is set up anew under another name,
// before anybody has removed the old one, or knows that it is dead; while it is alive its
// address is refused at once. The new name is first by the alphabet, and last.
func TestNewNameAtAnOldAddress(t *testing.T) {
	nodes := startCluster(t, "n1", "n2", "n3")
	one, old := nodes[0], nodes[2]
	token, err := one.JoinToken(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for _, fresh := range []string{"n0", "n9"} {
		id := old.cfg.NodeID
		if err := claims(t, fresh, old.cfg).admitted(one.cfg.APIAddr, token.Token); !errors.Is(err, fsm.ErrAddrInUse) || !strings.Contains(err.Error(), "node "+id) {
			t.Errorf("%s at the address of %s, which is alive: %v", fresh, id, err)
		}
		old.stop()
		d := startNode(t, fresh, old.cfg.Addr)
		if _, err := d.Join(t.Context(), one.cfg.APIAddr, token.Token); err != nil {
			t.Fatal(err)
		}
		d.waitFor("ready", d.checkReady)
		one.waitForNode(fresh, func(n api.NodeInfo) bool { return n.Role == "voter" && n.Status == fsm.NodeAlive && n.AppliedIndex > 0 })
		one.waitForNode(id, func(n api.NodeInfo) bool { return n.Role == "nonvoter" && n.Status == fsm.NodeDead })
		nodes[1].waitForNode(fresh, func(n api.NodeInfo) bool { return n.Role == "voter" })
		old = d
	}
}

// claimant asks to be let in at an address that it can not even listen on.
type claimant struct {
	*Joiner
	t *testing.T
}

func claims(t *testing.T, id string, at Config) claimant {
	t.Helper()
	f := openDir(t, filepath.Join(t.TempDir(), "d"))
	t.Cleanup(func() { f.Close() })
	at.NodeID = id
	log := slog.New(slog.DiscardHandler)
	return claimant{&Joiner{cfg: at, identity: NewIdentityStore(f, nil), log: log, auth: NewManager(id, f, fsm.NewStore().View, log)}, t}
}

func (c claimant) admitted(addr, token string) error {
	c.t.Helper()
	k, err := pki.ParseToken(token)
	if err != nil {
		c.t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(c.t.Context(), testTimeout)
	defer cancel()
	_, err = c.waitForAdmission(ctx, addr, k)
	return err
}

// TestLeaveContinuesAfterRestart: a node that was down while it was to leave goes on with that
// when it is up again, and ends, also where it has left meanwhile and knows nothing of it.
func TestLeaveContinuesAfterRestart(t *testing.T) {
	nodes := startCluster(t, "n1", "n2", "n3")
	one, three := nodes[0], nodes[2]
	ask := three.peerProposer(one, nodes[1])
	three.stop()
	one.waitForNode("n3", func(n api.NodeInfo) bool { return n.Status == fsm.NodeDead })
	one.waitFor("it is to leave", func(ctx context.Context) error {
		return ask(ctx, fsm.SetNodeStatus{ID: "n3", Seen: math.MaxInt64, Status: fsm.NodeDraining, Reason: "it was told to leave", By: "root on n3"})
	})
	// It is called dead before the leader looks for who may go, unless both looks fall apart.
	one.waitForNode("n3", func(n api.NodeInfo) bool { return n.Status == fsm.NodeDead || n.Status == fsm.NodeLeft })
	for _, when := range []string{"on its way", "when it has left"} {
		three.runUntilExit(when)
		if n, err := one.nodeInfo(t.Context(), "n3"); err != nil || n.Status != fsm.NodeLeft {
			t.Errorf("%s: %+v, %v", when, n, err)
		}
		aside, err := filepath.Glob(filepath.Join(three.cfg.DataDir, "left-*", "*"))
		if err != nil || len(aside) < 2 {
			t.Fatalf("%s: its data are not set aside: %v, %v", when, aside, err)
		}
		for _, path := range aside { // as if it had not heard of it
			if err := os.Rename(path, filepath.Join(three.cfg.DataDir, filepath.Base(path))); err != nil {
				t.Fatal(err)
			}
		}
	}
}

// runUntilExit runs a node that is stopped, until it ends by itself.
func (d *testNode) runUntilExit(when string) {
	d.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
	defer cancel()
	if err := Run(ctx, d.runConfig()); err != nil || ctx.Err() != nil {
		d.t.Fatalf("%s: %s it does not end by itself: %v, %v", d.cfg.NodeID, when, err, ctx.Err())
	}
}

// TestRemoveByForce of the leader of a pair goes through, for the other can decide alone
// then; it is refused where the others are no majority.
func TestRemoveByForce(t *testing.T) {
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
	one.waitFor("the other leads", func(ctx context.Context) error {
		if err := one.Transfer(ctx, "n2"); err != nil {
			return err
		}
		n, err := one.nodeInfo(ctx, "n2")
		if err == nil && n.Role != "leader" {
			err = fmt.Errorf("%+v", n)
		}
		return err
	})
	one.waitFor("n2 is out, once Raft has let n3 go", func(ctx context.Context) error {
		_, err := one.RemoveNode(ctx, "n2", true)
		return err
	})
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	if _, err := one.NewJoinToken(ctx, time.Hour, 1); err != nil {
		t.Errorf("it decides nothing any more: %v", err)
	}
	two.waitFor("it has gone", func(ctx context.Context) error {
		if two.Healthy(ctx) == nil {
			return errors.New("it runs")
		}
		return nil
	})
	// One that was removed while it was down takes its data with it, as if it had been told.
	three.runUntilExit("removed while it was down")
	if aside, err := filepath.Glob(filepath.Join(three.cfg.DataDir, "left-*", IdentityFile)); err != nil || len(aside) != 1 {
		t.Errorf("its data are not set aside: %v, %v", aside, err)
	}
}

// TestNodeLeftOutOfRecoveryIsExcluded: one that the others took for one that had left, and that knows nothing of
// it, says so when it is back, keeps its data, and is not recovered against those who go on.
func TestNodeLeftOutOfRecoveryIsExcluded(t *testing.T) {
	nodes := startCluster(t, "n1", "n2", "n3")
	one, three := nodes[0], nodes[2]
	three.stop()
	nodes[1].stop()
	one.waitFor("it goes on alone", func(ctx context.Context) error {
		p, err := one.Recovery(ctx)
		if err == nil && p.Refused != "" {
			err = errors.New(p.Refused)
		}
		if err == nil {
			_, err = one.Recover(ctx, api.RecoverOrder{ClusterID: p.ClusterID, Term: p.Holds.Term, Index: p.Holds.Index})
		}
		return err
	})
	one.waitForNode("n3", func(n api.NodeInfo) bool { return n.Status == fsm.NodeLeft })
	three.start()
	three.waitFor("it says that it is out", func(ctx context.Context) error {
		s, err := three.Status(ctx)
		if err == nil && findImpairment(s, "excluded").Since.IsZero() {
			err = fmt.Errorf("%+v", s.Impaired)
		}
		return err
	})
	p, err := three.Recovery(t.Context())
	if err != nil || !strings.Contains(p.Refused, "answers that this node has left") {
		t.Errorf("%q, %v", p.Refused, err)
	}
}

// peerClient asks another node as this one does.
func (d *testNode) peerClient(other *testNode) *api.Client {
	d.t.Helper()
	s, err := d.Status(d.t.Context())
	if err != nil {
		d.t.Fatal(err)
	}
	c, err := (&Dir{Path: d.cfg.DataDir}).Credentials(s.ClusterID)
	if err != nil {
		d.t.Fatal(err)
	}
	keys := NewManager(d.cfg.NodeID, nil, func() *fsm.State { return &fsm.State{} }, nil)
	keys.live.Set(c)
	client := api.NewClient(other.cfg.APIAddr, &http.Transport{DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) {
		return keys.conns.Dial(ctx, addr, keys.live.Client(other.cfg.NodeID, nil))
	}})
	d.t.Cleanup(client.Close)
	return client
}

// peerProposer proposes as this node does, to whichever of the others leads.
func (d *testNode) peerProposer(others ...*testNode) func(context.Context, fsm.Command) error {
	var clients []*api.Client
	for _, o := range others {
		clients = append(clients, d.peerClient(o))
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

// TestInterruptedForcedRemovalCanBeRepeated between the vote and the table: the same command finishes it,
// also where the roll has taken the node in again meanwhile.
func TestInterruptedForcedRemovalCanBeRepeated(t *testing.T) {
	for name, wait := range map[string]bool{"at once": false, "after the roll": true} {
		t.Run(name, func(t *testing.T) {
			nodes := startCluster(t, "n1", "n2", "n3")
			one, two := nodes[0], nodes[1]
			one.waitFor("the vote is taken, and no more", func(ctx context.Context) error { return two.peerClient(one).TakeVote(ctx, "n3") })
			if wait {
				one.waitForNode("n3", func(n api.NodeInfo) bool { return n.Role == "voter" })
			}
			two.waitFor("it is finished", func(ctx context.Context) error { _, err := two.RemoveNode(ctx, "n3", true); return err })
			one.waitFor("two are left, who can decide", func(ctx context.Context) error {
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
