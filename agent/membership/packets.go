package membership

import (
	"bytes"
	"errors"
	"net"
	"time"

	"github.com/hashicorp/memberlist"
)

const (
	// maxPacketSize is the longest packet that is looked at, in bytes. Nodes send 1,400 and what
	// encryption adds; of one of 64 KiB memberlist 0.6 may unpack 80 MiB.
	maxPacketSize = 2 << 10
	// udpReadBuffer is what the kernel is asked to keep while nobody reads, in bytes: as memberlist does.
	udpReadBuffer = 2 << 20
)

// PacketCh implements memberlist.Transport.
func (t *transport) PacketCh() <-chan *memberlist.Packet { return t.packets }

// readPackets hands packets on that a node may have sent.
func (t *transport) readPackets() {
	buf := make([]byte, maxPacketSize+1) // a longer one is cut there
	for {
		n, from, err := t.udp.ReadFrom(buf)
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil {
			t.backOff("read a packet", err)
			continue
		}
		if n == 0 || n > maxPacketSize {
			continue
		}
		select {
		case t.packets <- &memberlist.Packet{Buf: bytes.Clone(buf[:n]), From: from, Timestamp: time.Now()}:
		case <-t.stop:
		}
	}
}

// WriteTo implements memberlist.Transport.
func (t *transport) WriteTo(b []byte, addr string) (time.Time, error) {
	to, err := net.ResolveUDPAddr("udp", addr)
	if err != nil {
		return time.Time{}, err
	}
	_, err = t.udp.WriteTo(b, to)
	return time.Now(), err
}

// WriteToAddress implements memberlist.NodeAwareTransport.
func (t *transport) WriteToAddress(b []byte, a memberlist.Address) (time.Time, error) {
	return t.WriteTo(b, a.Addr)
}
