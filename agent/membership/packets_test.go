package membership

import (
	"bytes"
	"io"
	"log"
	"net"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"
)

// newPacketSender opens a transport; send gives it packets, and returns the first that it hands on.
func newPacketSender(t *testing.T) (send func(...[]byte) []byte) {
	t.Helper()
	cfg := memberlist.DefaultLANConfig()
	cfg.BindAddr, cfg.BindPort, cfg.Logger = "127.0.0.1", 0, log.New(io.Discard, "", 0)
	tr, err := listen(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { tr.Shutdown() })
	c, err := net.Dial("udp", tr.addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return func(packets ...[]byte) []byte {
		t.Helper()
		for _, p := range packets {
			if _, err := c.Write(p); err != nil {
				t.Fatal(err)
			}
		}
		select {
		case p := <-tr.PacketCh():
			if p.From.String() != c.LocalAddr().String() {
				t.Errorf("it is from %s, want %s", p.From, c.LocalAddr())
			}
			return p.Buf
		case <-time.After(testTimeout):
			t.Fatal("none has come")
			return nil
		}
	}
}

// TestOversizedAndEmptyPacketsAreDropped are passed over, and empty ones: no node sends them, and memberlist would unpack them.
func TestOversizedAndEmptyPacketsAreDropped(t *testing.T) {
	got := newPacketSender(t)(make([]byte, maxPacketSize+1), make([]byte, 60_000), nil, make([]byte, maxPacketSize))
	if len(got) != maxPacketSize {
		t.Errorf("a packet of %d bytes has come", len(got))
	}
}

// TestPacketsDoNotShareBuffers, and hardly more: memberlist may keep it while the next one is read.
func TestPacketsDoNotShareBuffers(t *testing.T) {
	send := newPacketSender(t)
	one, other := bytes.Repeat([]byte("a"), 100), bytes.Repeat([]byte("b"), 100)
	first, second := send(one), send(other)
	if !bytes.Equal(first, one) || !bytes.Equal(second, other) || cap(first) > 2*len(one) {
		t.Errorf("%q in %d bytes, then %q", first, cap(first), second)
	}
}
