package membership

import (
	"bytes"
	"errors"
	"net"
	"time"

	"github.com/hashicorp/memberlist"
)

const (
	// maxPacketSize is the size in bytes of the largest packet that is processed. Nodes send at
	// most 1,400 bytes plus encryption overhead, and memberlist 0.6 can decompress a 64 KiB packet
	// to 80 MiB.
	maxPacketSize = 2 << 10
	// udpReadBuffer is the requested size of the socket's receive buffer, the same as in
	// memberlist.
	udpReadBuffer = 2 << 20
)

// PacketCh implements memberlist.Transport.
func (t *transport) PacketCh() <-chan *memberlist.Packet { return t.packets }

// readPackets passes packets of a plausible size to memberlist.
func (t *transport) readPackets() {
	buf := make([]byte, maxPacketSize+1) // longer packets are truncated to this size
	for {
		n, from, err := t.udp.ReadFrom(buf)
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil {
			t.backOff("read packet", err)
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
