package consensus

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"orch/scripts/testkit/testutil"
)

// idCheckingLayer is a Layer that verifies IDs without certificates: the dialer sends the ID that
// it expects, and the listener closes the connection if that is not its own.
type idCheckingLayer struct {
	Layer
	id       string
	rejected atomic.Int32 // connections that were meant for another node
}

func (l *idCheckingLayer) Dial(ctx context.Context, id, addr string) (net.Conn, error) {
	c, err := l.Layer.Dial(ctx, id, addr)
	if err != nil {
		return nil, err
	}
	if _, err = io.WriteString(c, id+"\n"); err == nil {
		_, err = c.Read(make([]byte, 1))
	}
	if err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

func (l *idCheckingLayer) Accept() (net.Conn, error) {
	for {
		c, err := l.Layer.Accept()
		if err != nil {
			return nil, err
		}
		if line, err := bufio.NewReaderSize(c, 16).ReadString('\n'); err != nil || line != l.id+"\n" {
			l.rejected.Add(1)
			c.Close()
			continue
		}
		if _, err := c.Write([]byte("!")); err == nil {
			return c, nil
		}
		c.Close()
	}
}

// A new, empty node at a lost member's address must not be treated as that member. It can join
// under its own ID.
func TestNewNodeAtOldAddressIsNotMistakenForOldMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, func(_ int, cfg *Config) { cfg.Layer = &idCheckingLayer{Layer: cfg.Layer, id: cfg.ID} })
		leader := c.leader()
		lost := c.others(leader)[0]
		addr := lost.Addr()
		lost.close(t)
		cfg := c.config("n4")
		layer := &idCheckingLayer{Layer: c.listen(addr), id: "n4"}
		cfg.Layer = layer
		fresh := c.open(cfg)
		testutil.WaitFor(t, "the leader dials the lost member", func() bool { return layer.rejected.Load() > 0 })
		c.propose("while it is lost", lost)
		if fresh.HasState() {
			t.Error("the new node accepted entries that were meant for the lost member")
		}
		ctx := timeoutCtx(t, testTimeout)
		leader = c.leader(lost)
		if err := leader.AddNonvoter(ctx, "n4", addr); !errors.Is(err, ErrMember) {
			t.Errorf("adding a second member at one address = %v, want ErrMember", err)
		}
		must(t, leader.Remove(ctx, lost.cfg.ID))
		must(t, leader.AddNonvoter(ctx, "n4", addr))
		must(t, leader.AddVoter(ctx, "n4", addr))
		c.nodes = append(c.others(lost), fresh)
		c.propose("after")
		c.waitForAgreement("while it is lost", "after")
	})
}
