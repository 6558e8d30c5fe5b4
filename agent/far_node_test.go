package agent

import (
	"context"
	"io"
	"net"
	"testing"
	"time"

	"orch/agent/lib/backoff"
	"orch/scripts/testkit/testutil"
)

// delayedWriter makes each write wait for a round trip.
type delayedWriter struct {
	ctx context.Context
	to  io.Writer
}

func (w delayedWriter) Write(b []byte) (int, error) {
	backoff.Sleep(w.ctx, 550*time.Millisecond) // longer than a dial or a report may take on one network
	return w.to.Write(b)
}

func TestWANProfileReachesFarNode(t *testing.T) {
	testutil.SlowTier(t) // an election takes seconds in this profile
	t.Parallel()
	wan := func(c *Config) { c.Profile = "wan" }
	near, far := startNode(t, "n1", nextLoopback(), wan), startNode(t, "n2", nextLoopback(), wan)
	created, err := near.Init(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if _, err := far.Join(t.Context(), near.cfg.APIAddr, created.Token.Token); err != nil {
		t.Fatal(err)
	}

	slowAddr := testutil.Serve(t, func(client *net.TCPConn) {
		server, err := net.Dial("tcp", far.cfg.APIAddr)
		if err != nil {
			return
		}
		defer server.Close()
		go io.Copy(delayedWriter{t.Context(), client}, server)
		io.Copy(server, client)
	})

	peers := near.node.member.Peers
	defer peers.Close()
	near.waitFor("it reaches the far node", func(ctx context.Context) error {
		_, err := peers.ClientAt(slowAddr).Report(ctx)
		return err
	})
}
