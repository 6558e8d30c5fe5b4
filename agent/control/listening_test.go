package control

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"orch/agent/control/probe"
	"orch/fsm"
	"orch/fsm/appspec"
)

// socketCluster has one container on node a, and counts the connections of all nodes to it.
type socketCluster struct {
	*fakeCluster
	connections atomic.Int64
	// ownerFault, if set, replaces the owner's response to CheckFrom.
	ownerFault atomic.Pointer[func(context.Context) error]
	isBlind    atomic.Bool // the owner cannot see the sockets
	stopLeader func()
}

func (c *socketCluster) newControl(node string) *Control {
	ctl := c.fakeCluster.newControl(node)
	ctl.prober = probe.New(func(ctx context.Context, network, addr string) (net.Conn, error) {
		c.connections.Add(1)
		return c.net.dial(ctx, network, addr)
	})

	ctl.cfg.ListensOnNetwork = func(_ context.Context, row fsm.Container, _ int) bool {
		return !c.isBlind.Load() && c.net.container(rowAddr(row)) != nil
	}
	ctl.cfg.CheckFrom = func(ctx context.Context, row fsm.Container, check Check) error {
		if fault := c.ownerFault.Load(); fault != nil {
			return (*fault)(ctx)
		}
		return c.newControl(row.Node).RunCheck(ctx, row, check)
	}
	return ctl
}

func (c *socketCluster) elect(node string) {
	c.stopLeader()
	c.stopLeader = runControl(c.t, c.newControl(node), true)
}

func (c *socketCluster) connectionsInMinute() int64 {
	c.t.Helper()
	before := c.connections.Load()
	c.holdsFor(time.Minute, "it serves", firstGenerationsServe(1))
	return c.connections.Load() - before
}

func withDatabase(t *testing.T, leader string, spec appspec.Spec, test func(c *socketCluster)) {
	synctest.Test(t, func(t *testing.T) {
		c := &socketCluster{fakeCluster: newFakeCluster(t, "a", "b"), stopLeader: func() {}}
		defer c.startDefaultRunners("a", "b")()
		setHealthCommand(c.fakeCluster, func(fsm.Container) (ExecResult, error) { return ExecResult{}, ErrNoHealthCommand })
		c.elect(leader)
		defer func() { c.stopLeader() }()

		c.mustPropose(fsm.PutService{Spec: spec})
		c.waitUntil(time.Minute, "it serves", healthyRows(1))
		if node := mustRow(t, c.fakeCluster, 1).Node; node != "a" {
			t.Fatalf("the container is on node %s, want a", node)
		}

		test(c)
	})
}

func databaseSpec() appspec.Spec {
	s := composeSpec("acts")
	s.Protocol = appspec.TCP
	return s
}

func TestGuessedCheckConnectsOnlyUntilItHasPassed(t *testing.T) {
	fallback := databaseSpec()
	fallback.Health.Type, fallback.Health.Fallback = appspec.HealthImage, appspec.HealthTCP

	for name, tt := range map[string]struct {
		spec            appspec.Spec
		leader, another string
	}{
		"on the leader":      {databaseSpec(), "a", "b"},
		"on a follower":      {databaseSpec(), "b", "a"},
		"a fallback":         {fallback, "a", "a"},
		"taken for HTTP/1.1": {composeSpec("acts"), "b", "a"},
	} {
		t.Run(name, func(t *testing.T) {
			withDatabase(t, tt.leader, tt.spec, func(c *socketCluster) {
				idle := c.connectionsInMinute()
				c.elect(tt.another)
				if afterElection := c.connectionsInMinute(); idle != 0 || afterElection != 0 {
					c.t.Errorf("%d connections while idle and %d under a new leader, want none", idle, afterElection)
				}

				addr := rowAddr(mustRow(c.t, c.fakeCluster, 1))
				c.net.stop(addr)
				c.waitUntil(3*time.Second, "the closed port is noticed", func(v *fsm.State) bool {
					return v.Containers[0].Health() == fsm.RowPortClosed
				})

				c.net.start(addr)
				c.waitUntil(3*time.Second, "back in rotation", healthyRows(1))
			})
		})
	}
}

func TestGuessedCheckConnectsIfOwnerSeesNoSockets(t *testing.T) {
	failWith := func(fault func(context.Context) error) func(*socketCluster) {
		return func(c *socketCluster) { c.ownerFault.Store(&fault) }
	}

	for name, disturb := range map[string]func(*socketCluster){
		"a remote engine":    func(c *socketCluster) { c.isBlind.Store(true) },
		"an earlier release": failWith(func(context.Context) error { return errProbeUnavailable }),
		"no response": failWith(func(ctx context.Context) error {
			<-ctx.Done()
			return ctx.Err()
		}),
		"a dead orchd": func(c *socketCluster) {
			c.locked(func() { c.gossip["a"], c.apiDown["a"] = "dead", true })
			c.waitUntil(time.Minute, "the node is dead", func(v *fsm.State) bool { return isDown(v.Nodes[0].Status) })
		},
	} {
		t.Run(name, func(t *testing.T) {
			withDatabase(t, "b", databaseSpec(), func(c *socketCluster) {
				disturb(c)
				if n := c.connectionsInMinute(); n < 55 {
					c.t.Errorf("%d connections in a minute, want one each second", n)
				}

				c.net.stop(rowAddr(mustRow(c.t, c.fakeCluster, 1)))
				c.waitUntil(3*time.Second, "the closed port is noticed", healthyRows(0))
			})
		})
	}
}

func TestWrittenTCPCheckKeepsConnecting(t *testing.T) {
	spec := databaseSpec()
	spec.Health.Silence = 0

	withDatabase(t, "b", spec, func(c *socketCluster) {
		if n := c.connectionsInMinute(); n < 55 {
			c.t.Errorf("%d connections in a minute, want one each second", n)
		}
	})
}
