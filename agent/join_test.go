package agent

import (
	"context"
	"fmt"
	"testing"

	"orch/agent/api"
	"orch/scripts/testkit/testutil"
)

// A new node never shows or acts on the old states in the log that it replays.
func TestJoinerStartsFromTheCurrentState(t *testing.T) {
	testutil.SlowTier(t)
	testutil.WithoutRace(t) // with it, a busy machine replays the log for longer than a join waits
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
