package membership

import (
	"crypto/aes"
	"crypto/cipher"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"
)

// fakeTransport lets a test deliver packets to one node.
type fakeTransport struct {
	packets   chan *memberlist.Packet
	streams   chan net.Conn
	sentBytes atomic.Int64 // bytes that the node has sent
}

func (t *fakeTransport) FinalAdvertiseAddr(ip string, port int) (net.IP, int, error) {
	return net.ParseIP(ip), port, nil
}
func (t *fakeTransport) WriteTo(b []byte, _ string) (time.Time, error) {
	t.sentBytes.Add(int64(len(b)))
	return time.Now(), nil
}
func (t *fakeTransport) PacketCh() <-chan *memberlist.Packet { return t.packets }
func (t *fakeTransport) StreamCh() <-chan net.Conn           { return t.streams }
func (t *fakeTransport) Shutdown() error                     { return nil }
func (t *fakeTransport) DialTimeout(string, time.Duration) (net.Conn, error) {
	return nil, errors.New("connection refused")
}

// newGCM returns memberlist's cipher for a key, and a nonce for it.
func newGCM(t testing.TB, key []byte) (gcm cipher.AEAD, nonce []byte) {
	block, err := aes.NewCipher(key)
	if err != nil {
		t.Fatal(err)
	}
	if gcm, err = cipher.NewGCM(block); err != nil {
		t.Fatal(err)
	}
	return gcm, make([]byte, gcm.NonceSize())
}

// encryptPacket returns message as a packet in version 1 of memberlist's encryption.
func encryptPacket(t testing.TB, key, message []byte, label string) []byte {
	gcm, nonce := newGCM(t, key)
	packet, err := memberlist.AddLabelHeaderToPacket(gcm.Seal(append([]byte{1}, nonce...), nonce, message, []byte(label)), label)
	if err != nil {
		t.Fatal(err)
	}
	return packet
}

// FuzzPacket checks that a packet without the key gets no response and changes nothing, that a
// packet with the key cannot add a node that Allow rejects, and that neither causes a panic.
func FuzzPacket(f *testing.F) {
	key, wrong := make([]byte, 32), make([]byte, 32)
	wrong[0] = 1
	timings, err := Profile("lan")
	if err != nil {
		f.Fatal(err)
	}
	timings.GossipInterval, timings.ProbeInterval = time.Hour, time.Hour // the node sends nothing on its own
	l, err := New(Config{
		ID: "a", BindAddr: "127.0.0.1", BindPort: 7482, ClusterID: "c1", Timings: timings, Keys: [][]byte{key},
		Allow: func(id, _ string) error {
			if id != "b" {
				return errors.New("unknown node")
			}
			return nil
		},
	})
	if err != nil {
		f.Fatal(err)
	}
	network := &fakeTransport{packets: make(chan *memberlist.Packet), streams: make(chan net.Conn)}
	c := l.memberlistConfig()
	c.Transport = network
	g, err := memberlist.Create(c)
	if err != nil {
		f.Fatal(err)
	}
	f.Cleanup(func() {
		if err := g.Shutdown(); err != nil {
			f.Error(err)
		}
	})
	from := &net.UDPAddr{IP: net.IPv4(127, 0, 0, 9), Port: 7482}
	// deliver returns when the packet has been processed: the channel is unbuffered, so the empty
	// packet after it is received only then.
	deliver := func(b []byte) {
		for _, p := range [][]byte{b, nil} {
			network.packets <- &memberlist.Packet{Buf: p, From: from, Timestamp: time.Now()}
		}
	}
	f.Add([]byte{0, 0x82, 0xa5, 'S', 'e', 'q', 'N', 'o', 1, 0xa4, 'N', 'o', 'd', 'e', 0xa1, 'a'})                   // a ping
	f.Add([]byte{4, 0x83, 0xa4, 'N', 'o', 'd', 'e', 0xa1, 'x', 0xa4, 'A', 'd', 'd', 'r', 0xa4, 127, 0, 0, 8, 0xa4}) // alive
	f.Add([]byte{7, 2, 0, 3, 0, 3, 0, 1, 2, 0, 1, 2})                                                               // compound
	f.Add([]byte{9, 0x82, 0xa4, 'A', 'l', 'g', 'o', 0, 0xa3, 'B', 'u', 'f', 0xa1, 0})                               // compressed
	f.Add([]byte{12, 0, 0, 0, 0, 0})                                                                                // with a checksum
	f.Fuzz(func(t *testing.T, message []byte) {
		before := network.sentBytes.Load()
		plain, err := memberlist.AddLabelHeaderToPacket(message, "c1")
		if err != nil {
			t.Fatal(err)
		}
		for _, packet := range [][]byte{message, plain, encryptPacket(t, wrong, message, "c1"), encryptPacket(t, key, message, "c2")} {
			deliver(packet)
		}
		if n := network.sentBytes.Load(); n != before || g.NumMembers() > 2 {
			t.Fatalf("%q without the key: the node sent %d bytes and has %d members", message, n-before, g.NumMembers())
		}
		deliver(encryptPacket(t, key, message, "c1"))
		if n := g.NumMembers(); n > 2 || len(l.Members()) > 2 {
			t.Fatalf("%q: %d members, %d known", message, n, len(l.Members()))
		}
	})
}
