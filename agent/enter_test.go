package agent

import (
	"context"
	"fmt"
	"testing"

	"orch/agent/api"
)

// TestJoinerStartsFromTheCurrentState: whoever joins never shows, nor goes by, what its log says of the past.
func TestJoinerStartsFromTheCurrentState(t *testing.T) {
	first := startNode(t, "n1", nextLoopback())
	a, err := first.Init(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	const last = "1199"
	for i := range 1_200 { // more than fit one message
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
			t.Fatalf("n2 goes by a table in which n1 is at %q, not %s", n.Labels["at"], last)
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
