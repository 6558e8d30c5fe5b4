package agent

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"orch/agent/api"
	"orch/agent/cluster"
	"orch/scripts/testkit/testutil"
)

// A new node never shows or acts on the old states in the log that it replays.
func TestJoinerStartsFromTheCurrentState(t *testing.T) {
	testutil.SlowTier(t)
	testutil.WithoutRace(t) // with it, a busy machine takes long to replay the log
	first := startNode(t, "n1", nextLoopback())
	a, err := first.Init(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	const last = "1199"
	for i := range 1_200 { // more entries than fit in one message
		if err := first.LabelNode(t.Context(), "n1", api.Labels{Set: map[string]string{"at": fmt.Sprint(i)}}); err != nil {
			t.Fatal(err)
		}
	}
	late := startNode(t, "n2", nextLoopback())
	joined := make(chan error, 1)
	go func() {
		_, err := late.Join(context.WithoutCancel(t.Context()), first.cfg.APIAddr, a.Token.Token)
		joined <- err
	}()
	for {
		if n, err := late.nodeInfo(t.Context(), "n1"); err == nil && n.ID != "" && n.Labels["at"] != last {
			t.Fatalf("n2 shows an old state: the label of n1 is %q, want %s", n.Labels["at"], last)
		}
		select {
		case err := <-joined:
			if err != nil {
				t.Error(err)
			}
			return
		default:
		}
	}
}

// A node that gets the log may only be slow, so its join outlasts that of a node that the leader cannot reach.
func TestJoinWaitsLongerIfTheLeaderReachesTheNode(t *testing.T) {
	testutil.SlowTier(t) // a join waits 20 s for the leader
	t.Parallel()
	first := startNode(t, "n1", nextLoopback())
	if _, err := first.Init(t.Context()); err != nil {
		t.Fatal(err)
	}
	token, err := first.NewJoinToken(t.Context(), time.Hour, 2)
	if err != nil {
		t.Fatal(err)
	}

	// Neither node serves its API, so neither is promoted.
	reached := openMember(t, "n2", nextLoopback()+":7480")
	unreached := openMember(t, "n3", nextLoopback()+":7480", func(c *cluster.Config) { c.AdvertiseAddr = nextLoopback() })

	ctx, giveUp := context.WithCancel(t.Context())
	defer giveUp()
	ended := make(chan error, 1)
	go func() {
		_, err := reached.Joiner.Join(ctx, first.cfg.APIAddr, token.Token)
		ended <- err
	}()
	first.waitFor("n2 hears from the leader", func(context.Context) error {
		if _, ok := reached.Views.Store.View().Node("n2"); !ok {
			return errors.New("its log does not list it")
		}
		return nil
	})

	_, err = unreached.Joiner.Join(t.Context(), first.cfg.APIAddr, token.Token)
	if err == nil || !strings.Contains(err.Error(), "check that the leader can reach") {
		t.Errorf("the join of a node that the leader cannot reach: %v", err)
	}

	select {
	case err := <-ended:
		t.Fatalf("the join of a node that gets the log has ended as early: %v", err)
	default:
	}

	giveUp()
	if err := <-ended; err == nil || !strings.Contains(err.Error(), "still catching up") {
		t.Errorf("the join of a node that gets the log: %v", err)
	}
}

// A client with a short timeout still learns why its join has not finished.
func TestJoinExplainsItselfBeforeTheClientGivesUp(t *testing.T) {
	testutil.SlowTier(t)
	t.Parallel()
	wan := func(c *Config) { c.Profile = "wan" } // a node must keep up for longer than the client waits
	first, late := startNode(t, "n1", nextLoopback(), wan), startNode(t, "n2", nextLoopback(), wan)
	created, err := first.Init(t.Context())
	if err != nil {
		t.Fatal(err)
	}

	ctx, cancel := context.WithTimeout(t.Context(), 9*time.Second)
	defer cancel()
	_, err = late.Join(ctx, first.cfg.APIAddr, created.Token.Token)
	if err == nil || !strings.Contains(err.Error(), "not a voter yet") {
		t.Errorf("a join that outlasts its client: %v", err)
	}
	first.waitForNode("n2", func(n api.NodeInfo) bool { return n.Role == "voter" })
}
