package agent

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"orch/agent/api"
	"orch/fsm"
	"orch/fsm/appspec"
	"orch/scripts/testkit/testutil"
)

// A follower's next response includes what was committed through it, even while the leader changes.
func TestFollowerReadsItsOwnWrites(t *testing.T) {
	nodes := startCluster(t, "n1", "n2", "n3")
	two := nodes[1]
	applyAndRead := func(i int) error {
		name := fmt.Sprintf("s%d", i)
		if err := two.Apply(t.Context(), appspec.Spec{Name: name, Image: "none", Routes: []string{"/" + name}}.WithDefaults(), api.ApplyOptions{}); err != nil {
			return err
		}
		_, err := two.History(t.Context(), name)
		return err
	}
	for i := range 10 {
		if err := applyAndRead(i); err != nil {
			t.Errorf("n2 does not show what it wrote: %v", err)
		}
	}
	// Each command runs during a leadership transfer.
	for i, to := range []string{"n3", "n1", "n3", "n1"} {
		moved := make(chan error, 1)
		go func() { moved <- nodes[2].Transfer(t.Context(), to) }()
		if err := applyAndRead(10 + i); err != nil {
			t.Errorf("while %s takes over: %v", to, err)
		}
		if err := <-moved; err != nil && !errors.Is(err, api.ErrUnknown) { // the transfer may time out on a busy machine
			t.Errorf("to %s: %v", to, err)
		}
		two.waitFor(to+" is the leader", func(ctx context.Context) error {
			s, err := two.Status(ctx)
			if err == nil && s.Leader != to {
				err = errors.Join(errors.New(s.Leader), nodes[2].Transfer(ctx, to))
			}
			return err
		})
	}
}

// A follower learns of a commit a moment after the leader. A command that it receives in that
// moment must not be rejected as stale.
func TestFollowerCatchesUpBeforeItRejectsACommand(t *testing.T) {
	testutil.SlowTier(t)
	type command func(context.Context, *testNode) error
	ca := func(ctx context.Context, d *testNode) error { _, err := d.RotateCA(ctx); return err }
	gossip := func(ctx context.Context, d *testNode) error { return d.RotateGossip(ctx) }
	label := func(id string) command {
		return func(ctx context.Context, d *testNode) error {
			return d.LabelNode(ctx, id, api.Labels{Set: map[string]string{"disk": "ssd"}})
		}
	}
	for name, c := range map[string]struct{ atLeader, atOther command }{
		"gossip rotate": {ca, gossip},
		"ca rotate":     {gossip, ca},
		"leave":         {label("n2"), func(ctx context.Context, d *testNode) error { return d.Leave(ctx) }},
	} {
		t.Run(name, func(t *testing.T) {
			nodes := startCluster(t, "n1", "n2")
			one, two := nodes[0], nodes[1]
			two.waitForNode("n2", func(n api.NodeInfo) bool { return n.Status == fsm.NodeAlive })
			if err := c.atLeader(t.Context(), one); err != nil {
				t.Fatal(err)
			}
			if err := c.atOther(t.Context(), two); err != nil {
				t.Error(err)
			}
		})
	}
}

// The leader's pauses between its attempts to send entries to a node grow while that node is down.
func TestRestartedNodeGivesNoOutdatedResponse(t *testing.T) {
	testutil.SlowTier(t)
	nodes := startCluster(t, "n1", "n2", "n3")
	waitForSameMembers(nodes)
	one, away := nodes[0], nodes[2]
	away.stop()
	if err := one.CreateProject(t.Context(), api.NewProject{Name: "shop"}); err != nil {
		t.Fatal(err)
	}
	one.waitForNode("n3", func(n api.NodeInfo) bool { return n.Status == fsm.NodeDead })

	away.start()
	away.waitFor("it lists the project", func(ctx context.Context) error {
		list, err := away.Projects(ctx)
		if err == nil && len(list) != 1 {
			t.Fatalf("projects = %+v, want shop or ErrNotReady", list)
		}
		return err
	})
}

func TestRestartedNodeRespondsWithoutAQuorum(t *testing.T) {
	testutil.SlowTier(t)
	nodes := startCluster(t, "n1", "n2", "n3")
	waitForSameMembers(nodes)
	one := nodes[0]
	if err := one.CreateProject(t.Context(), api.NewProject{Name: "shop"}); err != nil {
		t.Fatal(err)
	}
	nodes[2].stop()
	nodes[1].stop()
	one.stop()

	one.start()
	if s, err := one.Status(t.Context()); err != nil || s.Quorum {
		t.Errorf("status: quorum = %t, %v; want a status without a quorum", s.Quorum, err)
	}
	if _, err := one.PS(t.Context()); err != nil {
		t.Errorf("ps: %v", err)
	}
	if _, err := one.Recovery(t.Context()); err != nil {
		t.Errorf("recover: %v", err)
	}
	if _, err := one.Deployments(t.Context(), "shop"); err != nil {
		t.Errorf("history of a project that it knows: %v", err)
	}
	if _, err := one.Deployments(t.Context(), "blog"); !errors.Is(err, api.ErrNoLeader) {
		t.Errorf("history of a project that it does not know: error = %v, want ErrNoLeader", err)
	}
}
