package consensus

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"orch/scripts/testkit/testutil"
)

func TestNewLeaderIsElectedAfterLeaderStops(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		c.propose("before")
		old := c.leader()
		start := time.Now()
		old.close(t)
		fresh := c.leader(old)
		t.Logf("new leader after %v", time.Since(start))
		c.propose("after", old)
		for _, s := range c.others(old) {
			testutil.WaitFor(t, "the leader is known", func() bool { id, addr := s.Leader(); return id == fresh.cfg.ID && addr == fresh.Addr() })
		}
		c.reopen(old)
		c.waitForAgreement("before", "after")
	})
}

func TestStateSurvivesClusterRestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		for i := range 50 {
			c.propose(fmt.Sprint(i))
		}
		for _, s := range c.nodes {
			s.close(t)
		}
		for _, s := range c.nodes {
			c.reopen(s)
			if !s.HasState() {
				t.Fatalf("%s has no state after the restart", s.cfg.ID)
			}
		}
		c.leader()
		c.waitForAgreement("0", "49")
		if got := len(c.nodes[0].state.all()); got < 50 {
			t.Fatalf("%d entries, want at least 50", got)
		}
	})
}

func TestBootstrapRejectsExistingState(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		if err := c.nodes[0].Bootstrap(timeoutCtx(t, testTimeout)); !errors.Is(err, ErrHasState) {
			t.Fatalf("second bootstrap: %v, want ErrHasState", err)
		}
		fresh := c.open(c.config("fresh"))
		if fresh.HasState() {
			t.Fatal("an empty directory has state")
		}
		if id, _ := fresh.Leader(); id != "" {
			t.Fatalf("a node in no cluster reports %q as the leader", id)
		}
	})
}

func TestProposeOutcomes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		leader := c.leader()
		ctx := timeoutCtx(t, testTimeout)
		result, index, err := leader.Propose(ctx, []byte("one"))
		if err != nil || index == 0 || result != len(leader.state.all()) {
			t.Fatalf("Propose = %v, %d, %v; want the state machine's result and an index", result, index, err)
		}
		if _, _, err := leader.Propose(ctx, []byte("refuse")); !errors.Is(err, errRejected) || errors.Is(err, ErrUnknown) {
			t.Fatalf("Propose of a rejected command = %v, want the state machine's error", err)
		}
		if _, _, err := leader.Propose(ctx, make([]byte, MaxCommand+1)); !errors.Is(err, ErrTooLarge) {
			t.Fatalf("Propose of an oversized command = %v, want ErrTooLarge", err)
		}
		if _, _, err := c.others(leader)[0].Propose(ctx, []byte("x")); !errors.Is(err, ErrNotLeader) {
			t.Fatalf("Propose on a follower = %v, want ErrNotLeader", err)
		}
		canceled, cancel := context.WithCancel(ctx)
		cancel()
		if _, _, err := leader.Propose(canceled, []byte("never")); !errors.Is(err, context.Canceled) || errors.Is(err, ErrUnknown) {
			t.Fatalf("Propose with a canceled context = %v, want a definite error", err)
		}
		leader.close(t)
		if _, _, err := leader.Propose(ctx, []byte("late")); !errors.Is(err, ErrClosed) {
			t.Fatalf("Propose on a closed node = %v, want ErrClosed", err)
		}
	})
}

// When the context expires, Propose returns ErrUnknown immediately. Here the command is applied
// anyway.
func TestProposeHonoursContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		s := c.nodes[0]
		hold := make(chan struct{})
		s.state.mu.Lock()
		s.state.applyGate = hold
		s.state.mu.Unlock()
		ctx, cancel := context.WithTimeout(context.Background(), 50*time.Millisecond)
		defer cancel()
		_, _, err := s.Propose(ctx, []byte("slow"))
		if !errors.Is(err, ErrUnknown) || !errors.Is(err, context.DeadlineExceeded) {
			t.Fatalf("got %v, want ErrUnknown for a deadline", err)
		}
		close(hold)
		testutil.WaitFor(t, "the command is applied", func() bool { return s.state.has("slow") })
	})
}

func TestProposalOnPartitionedLeaderHasUnknownOutcome(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		old := c.leader()
		c.host(old).Isolate()
		_, _, err := old.Propose(timeoutCtx(t, testTimeout), []byte("perhaps"))
		if !errors.Is(err, ErrUnknown) {
			t.Fatalf("got %v, want ErrUnknown", err)
		}
		c.propose("sure", old)
		c.host(old).Reconnect()
		c.waitForAgreement("sure")
		if old.state.has("perhaps") {
			t.Fatal("an entry that only the old leader had was applied")
		}
	})
}

// Two consecutive trues mean that leadership was lost and regained.
func TestLeadershipChannelHoldsOnlyTheLatestValue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		s := c.leader()
		if v := <-s.Leadership(); !v {
			t.Fatal("the first value from Leadership is false, want true")
		}
		for range 2 { // transfer away and back without reading the channel
			to := c.others(s)[0]
			testutil.WaitFor(t, "transferred away", func() bool { return s.Transfer(timeoutCtx(t, testTimeout), to.cfg.ID) == nil || !s.leading.Load() })
			testutil.WaitFor(t, "transferred back", func() bool {
				l := c.leader()
				return l == s || l.Transfer(timeoutCtx(t, testTimeout), s.cfg.ID) == nil && c.leader() == s
			})
		}
		select {
		case v := <-s.Leadership():
			if !v {
				t.Fatal("the latest value on the leader is false, want true")
			}
		case <-time.After(testTimeout):
			t.Fatal("no value for the new term")
		}
		select {
		case v := <-s.Leadership():
			t.Fatalf("the channel holds a second value, %v", v)
		default:
		}
	})
}

func TestMembershipChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		ctx := timeoutCtx(t, testTimeout)
		leader := c.leader()
		gone := c.others(leader)[0]
		if err := leader.AddVoter(ctx, gone.cfg.ID, gone.Addr()); err != nil {
			t.Fatalf("adding an existing voter = %v, want nil", err)
		}
		if err := leader.AddNonvoter(ctx, "unknown", gone.Addr()); !errors.Is(err, ErrMember) || !strings.Contains(err.Error(), gone.cfg.ID) {
			t.Fatalf("adding a second node at one address = %v, want ErrMember naming the first", err)
		}
		if err := gone.Remove(ctx, leader.cfg.ID); !errors.Is(err, ErrNotLeader) {
			t.Fatalf("Remove on a follower = %v, want ErrNotLeader", err)
		}
		if err := leader.Transfer(ctx, "unknown"); !errors.Is(err, ErrMember) {
			t.Fatalf("transfer to an unknown node = %v, want ErrMember", err)
		}
		for range 2 {
			if err := leader.Remove(ctx, gone.cfg.ID); err != nil {
				t.Fatal(err)
			}
		}
		all, err := leader.Members()
		if err != nil || len(all) != 2 {
			t.Fatalf("Members = %v, %v; want two", all, err)
		}
		// The removed node must keep running and must not disrupt the others.
		term := leader.Status().Term
		c.propose("without it", gone)
		if s := gone.Status(); s.State == "shutdown" {
			t.Fatal("a removed node has shut down")
		}
		if got := leader.Status().Term; got != term {
			t.Fatalf("term went from %d to %d", term, got)
		}
		last := c.others(leader)[1]
		if err := leader.Remove(ctx, last.cfg.ID); err != nil {
			t.Fatal(err)
		}
		if err := leader.Transfer(ctx, ""); !errors.Is(err, ErrMember) {
			t.Fatalf("transfer without another voter = %v, want ErrMember", err)
		}
		if err := leader.Remove(ctx, leader.cfg.ID); !errors.Is(err, ErrMember) {
			t.Fatalf("removing the last voter = %v, want ErrMember", err)
		}
	})
}

func TestLeadershipTransfersToChosenVoter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		from := c.leader()
		to := c.others(from)[1]
		testutil.WaitFor(t, "the chosen voter is the leader", func() bool {
			if l := c.leader(); l != to {
				if err := l.Transfer(timeoutCtx(t, testTimeout), to.cfg.ID); err != nil {
					t.Log(err) // Raft aborts a transfer that takes longer than an election timeout
					return false
				}
			}
			return to.leading.Load() && !from.leading.Load()
		})
	})
}

func TestLeaderReportsUnreachablePeers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		leader := c.leader()
		lost := c.others(leader)[0]
		lost.close(t)
		testutil.WaitFor(t, "the leader reports the stopped node as unreachable", func() bool {
			s := c.leader(lost).Silent()
			return len(s) == 1 && !s[lost.cfg.ID].IsZero()
		})
		c.reopen(lost)
		testutil.WaitFor(t, "the node is reachable again", func() bool { return len(c.leader().Silent()) == 0 })
	})
}

// BenchmarkPropose measures three nodes on one host with 64 concurrent proposers.
func BenchmarkPropose(b *testing.B) {
	c := newTCPCluster(b, 3)
	leader := c.leader()
	data := make([]byte, 100)
	b.SetParallelism(64 / runtime.GOMAXPROCS(0))
	b.ResetTimer()
	b.RunParallel(func(p *testing.PB) {
		for p.Next() {
			if _, _, err := leader.Propose(context.Background(), data); err != nil {
				b.Error(err)
			}
		}
	})
}
