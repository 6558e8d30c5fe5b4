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

// newPacketSender opens a transport on a real socket. send writes packets to it and returns the
// first one that the transport passes on.
func newPacketSender(t *testing.T) (send func(...[]byte) []byte) {
	t.Helper()
	cfg := memberlist.DefaultLANConfig()
	cfg.BindAddr, cfg.BindPort, cfg.Logger = "127.0.0.1", 0, log.New(io.Discard, "", 0)
	tr, err := listen(hostNetwork{}, cfg)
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
				t.Errorf("packet source = %s, want %s", p.From, c.LocalAddr())
			}
			return p.Buf
		case <-time.After(testTimeout):
			t.Fatal("no packet arrived")
			return nil
		}
	}
}

// No node sends such packets, and memberlist would decompress them.
func TestOversizedAndEmptyPacketsAreDropped(t *testing.T) {
	got := newPacketSender(t)(make([]byte, maxPacketSize+1), make([]byte, 60_000), nil, make([]byte, maxPacketSize))
	if len(got) != maxPacketSize {
		t.Errorf("received a packet of %d bytes, want only the one at the limit", len(got))
	}
}

// Each packet needs its own buffer, not much larger than the packet, because memberlist may keep it
// while the next one is read.
func TestPacketsDoNotShareBuffers(t *testing.T) {
	send := newPacketSender(t)
	one, other := bytes.Repeat([]byte("a"), 100), bytes.Repeat([]byte("b"), 100)
	first, second := send(one), send(other)
	if !bytes.Equal(first, one) || !bytes.Equal(second, other) || cap(first) > 2*len(one) {
		t.Errorf("first packet = %q with capacity %d, second packet = %q", first, cap(first), second)
	}
}
