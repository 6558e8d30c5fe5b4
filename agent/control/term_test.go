package control

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"orch/agent/control/health"
	"orch/fsm"
)

func TestNewLeaderProbesImmediately(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t, "a", "b", "c")
		defer c.startDefaultRunners("a", "b", "c")()
		_, stop := c.startLeader("a")
		c.mustPropose(fsm.PutService{Spec: crashingSpec(3)})
		c.waitUntil(2*time.Second, "healthy", healthyRows(3))
		stop()
		r := mustRow(t, c, 3)
		c.net.container(rowAddr(r)).setFaults(true, false)
		c.holdsFor(10*time.Second, "without a leader nothing changes", healthyRows(3))
		_, stop = c.startLeader("b")
		defer stop()
		c.waitUntil(50*time.Millisecond, "the new leader probes at once", healthyRows(2))
		c.waitUntil(time.Second, "and heals", healthyRows(3))
		polled := 0
		for _, e := range c.View().Events {
			if e.Kind == "polled" {
				polled++
			}
		}
		if polled != 2 {
			t.Errorf("got %d polled events, want one for each of 2 terms", polled)
		}
	})
}

// A second true starts a new term, after the old one has ended.
func TestRegainedLeadershipStartsNewTerm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t, "a")
		var running, most atomic.Int32
		ctl := c.newControl("a")
		ctl.proposer = termCounter{c, &running, &most}
		leadership := make(chan bool)
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error)
		go func() { ended <- ctl.Run(ctx, leadership) }()
		for _, isLeader := range []bool{true, true, true, false, false, true, true} {
			leadership <- isLeader
			time.Sleep(100 * time.Millisecond)
		}
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
		if c.barriers != 5 {
			t.Errorf("%d terms, want 5", c.barriers)
		}
		if most.Load() != 1 || running.Load() != 0 {
			t.Errorf("%d terms at once, %d left", most.Load(), running.Load())
		}
		if got := c.memberChanges(); len(got) != 0 {
			t.Errorf("members changed: %v", got)
		}
	})
}

// termCounter blocks each term in its barrier and counts the concurrent terms.
type termCounter struct {
	*fakeCluster
	running, most *atomic.Int32
}

func (c termCounter) Barrier(ctx context.Context) error {
	_ = c.fakeCluster.Barrier(ctx)
	c.most.Store(max(c.most.Load(), c.running.Add(1)))
	defer c.running.Add(-1)
	<-ctx.Done()
	return ctx.Err()
}

// The cluster ID must be the first command of every log.
func TestNothingIsProposedBeforeClusterInit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t)
		c.store, c.index = fsm.NewStore(), 0
		_, stop := c.startLeader("a")
		defer stop()
		time.Sleep(time.Minute)
		if at := c.View().Applied; at != 0 {
			t.Errorf("got %d commands before cluster init, want none", at)
		}
		c.mustPropose(fsm.InitCluster{ClusterID: "test"})
		c.waitUntil(time.Second, "first round noted", func(v *fsm.State) bool { return len(v.Events) == 2 })
	})
}

func TestRunReturnsWhenLeadershipChannelCloses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t, "a")
		leadership := make(chan bool, 1)
		leadership <- true
		close(leadership)
		if err := c.newControl("a").Run(t.Context(), leadership); err != nil {
			t.Error(err)
		}
	})
}

func TestLoopErrorTransfersLeadership(t *testing.T) {
	for name, fault := range map[string]func(c *fakeCluster, ctl *Control){
		"commit": func(c *fakeCluster, _ *Control) {
			c.locked(func() { c.commitHook = func(fsm.Command) error { return errors.New("disk is full") } })
		},
		"panic": func(c *fakeCluster, ctl *Control) {
			c.mustPropose(fsm.PutService{Spec: testSpec(1)})
			ctl.cfg.Jitter = func() float64 { panic("injected panic") }
		},
		"barrier": func(c *fakeCluster, ctl *Control) { ctl.proposer = failingBarrier{c} },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newFakeCluster(t, "a", "b")
				ctl := c.newControl("a")
				fault(c, ctl)
				stop := runControl(t, ctl, true)
				defer stop()
				c.waitUntil(commitLimit+2*time.Second, "leadership moved", func(*fsm.State) bool {
					got := c.memberChanges()
					return len(got) > 0 && strings.HasPrefix(got[0], "transfer")
				})
			})
		})
	}
}

type failingBarrier struct{ *fakeCluster }

func (failingBarrier) Barrier(context.Context) error { return errors.New("not the leader") }

// Neither a brief commit failure nor any number of refusals transfers leadership.
func TestBriefCommitFailureKeepsLeadership(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t, "a")
		defer c.startDefaultRunners("a")()
		errUnknown := errors.New("outcome unknown")
		c.commitHook = func(fsm.Command) error { return errUnknown }
		_, stop := c.startLeader("a")
		defer stop()
		time.Sleep(commitLimit - 1500*time.Millisecond)
		c.locked(func() { c.commitHook = nil })
		c.mustPropose(fsm.PutService{Spec: testSpec(1)})
		c.waitUntil(3*time.Second, "healthy", healthyRows(1))
		c.locked(func() { c.commitHook = func(fsm.Command) error { return fsm.ErrStale } })
		time.Sleep(time.Minute)
		if got := c.memberChanges(); len(got) != 0 {
			t.Errorf("members changed: %v", got)
		}
	})
}

// Two nodes that both think they are the leader see the same failure, and the state lets only one
// act on it.
func TestStaleLeaderCannotRelaunch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t, "a", "b", "c")
		defer c.startDefaultRunners("a", "b", "c")()
		_, stopA := c.startLeader("a")
		defer stopA()
		_, stopB := c.startLeader("b")
		defer stopB()
		c.mustPropose(fsm.PutService{Spec: crashingSpec(3)})
		c.waitUntil(2*time.Second, "healthy", healthyRows(3))
		old := c.View()
		stale := planHealth(old, map[rowKey]health.History{{"acts", 1, 1}: {Verdict: health.Refused, WasHealthy: true,
			Failures: 1, Reason: "500"}}, nowMillis(), 0)
		if len(stale) != 1 {
			t.Fatalf("plan: %+v", stale)
		}
		for range 5 {
			time.Sleep(fsm.StableAfter * time.Millisecond)
			c.net.container("a:8000").setFaults(true, false)
			c.waitUntil(1100*time.Millisecond, "out", healthyRows(2))
			c.waitUntil(time.Second, "healthy again", healthyRows(3))
		}
		if g := mustRow(t, c, 1).Generation; g != 6 {
			t.Errorf("5 failures led to generation %d", g)
		}
		if _, err := c.Propose(t.Context(), stale[0].Command); !errors.Is(err, fsm.ErrStale) {
			t.Errorf("stale plan: err = %v, want ErrStale", err)
		}
	})
}

// A previous leader's results are no reason to restart a container.
func TestNewLeaderIgnoresOldProbeResults(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t, "a", "b", "c")
		defer c.startDefaultRunners("a", "b", "c")()
		_, stop := c.startLeader("a")
		c.mustPropose(fsm.PutService{Spec: testSpec(3)})
		c.waitUntil(2*time.Second, "healthy", healthyRows(3))
		stop()
		for n := 1; n <= 2; n++ { // results that will be long out of date
			c.mustPropose(fsm.SetStatus{Row: mustRow(t, c, n).Row(), Status: false, Reason: "500"})
		}
		c.mustPropose(fsm.BackOff{Row: mustRow(t, c, 1).Row(), RetryAt: nowMillis() + 1, Failures: 3, Reason: "500"})
		time.Sleep(time.Hour) // every timeout expires
		if plan := planHealth(c.View(), nil, nowMillis(), 0); len(plan) != 0 {
			t.Errorf("plan before any probe = %+v, want none", plan)
		}
		_, stop = c.startLeader("b")
		defer stop()
		c.waitUntil(time.Second, "all healthy by the new leader's probes", healthyRows(3))
		c.holdsFor(time.Minute, "nothing relaunched", c.sameGenerations(map[int]uint64{1: 1, 2: 1, 3: 1}))
	})
}
