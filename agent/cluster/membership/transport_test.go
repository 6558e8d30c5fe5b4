package membership

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"orch/scripts/testkit/testutil"

	"github.com/hashicorp/memberlist"
	"orch/scripts/testkit/memnet"
)

// Message types of memberlist.
const (
	ackMsg      = 2
	pushPullMsg = 6
	encryptMsg  = 10
)

// pingMessage is a ping for node a.
var pingMessage = []byte{0, 0x82, 0xa5, 'S', 'e', 'q', 'N', 'o', 1, 0xa4, 'N', 'o', 'd', 'e', 0xa1, 'a'}

// streamHeader returns the header of an encrypted stream message of the given length. It needs no
// key.
func streamHeader(t testing.TB, label string, length int) []byte {
	header, err := memberlist.AddLabelHeaderToPacket([]byte{encryptMsg}, label)
	if err != nil {
		t.Fatal(err)
	}
	return binary.BigEndian.AppendUint32(header, uint32(length))
}

// encryptStream returns message as an encrypted stream.
func encryptStream(t testing.TB, key, message []byte, label string) []byte {
	gcm, nonce := newGCM(t, key)
	b := streamHeader(t, label, 1+len(nonce)+len(message)+gcm.Overhead())
	additionalData := append(bytes.Clone(b[len(b)-5:]), label...)
	return gcm.Seal(append(append(b, 1), nonce...), nonce, message, additionalData)
}

// readResponse reads and decrypts the response on a stream.
func readResponse(t testing.TB, key []byte, c net.Conn, label string) []byte {
	t.Helper()
	c.SetReadDeadline(time.Now().Add(testTimeout))
	b, err := io.ReadAll(c)
	gcm, nonce := newGCM(t, key)
	if err != nil || len(b) < 6+len(nonce) {
		t.Fatalf("read %d bytes, %v; want an encrypted response", len(b), err)
	}
	copy(nonce, b[6:])
	plain, err := gcm.Open(nil, nonce, b[6+len(nonce):], append(bytes.Clone(b[:5]), label...))
	if err != nil {
		t.Fatal(err)
	}
	return plain
}

// testClient opens connections to a node from one host.
type testClient struct {
	t            *testing.T
	from         memnet.Host
	to           string
	closedByNode atomic.Int64
	wg           sync.WaitGroup
}

func (c *testClient) dial() net.Conn {
	conn, err := c.from.Dial(context.Background(), c.to)
	if err != nil {
		c.t.Fatal(err)
	}
	return conn
}

// openIdle opens n connections, writes sent to each, and leaves them open.
func (c *testClient) openIdle(n int, sent []byte) {
	for range n {
		conn := c.dial()
		c.wg.Go(func() {
			defer conn.Close()
			conn.Write(sent)
			io.Copy(io.Discard, conn) // until the node closes it
			c.closedByNode.Add(1)
		})
	}
}

// flood opens connections as fast as the node closes them, until stop is called.
func (c *testClient) flood(sent []byte) (stop func()) {
	done := make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() {
		var open []net.Conn
		defer func() {
			for _, conn := range open {
				conn.Close()
			}
		}()
		for {
			select {
			case <-done:
				return
			default:
			}
			conn, err := c.from.Dial(context.Background(), c.to)
			if err != nil {
				c.t.Error(err)
				return
			}
			conn.Write(sent)
			if open = append(open, conn); len(open) > 2*maxStreams {
				io.Copy(io.Discard, open[0])
				open[0].Close()
				open = open[1:]
			}
		}
	})
	stop = sync.OnceFunc(func() { close(done); wg.Wait() })
	c.t.Cleanup(stop)
	return stop
}

// A client that knows the cluster's ID but not its key can make a node hold only a few connections
// and little memory, and cannot lock out its peers.
func TestUnauthenticatedStreamsAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		key := bytes.Repeat([]byte{7}, 32)
		c := newCluster(t)
		config := func(id, ip string) Config {
			cfg := c.config(id, ip)
			cfg.Keys = [][]byte{key}
			cfg.Timings.Stream = time.Minute // no stream in this test may time out
			return cfg
		}
		a := c.start(config("a", "127.0.0.1"))
		const claimedLength = 20 << 20 // what memberlist's own transport would read
		header := streamHeader(t, "c1", claimedLength)
		outsiders := &testClient{t: t, from: c.network.Host("127.0.0.66"), to: a.Addr()}
		testutil.WaitFor(t, "a is running", func() bool { return len(a.Members()) == 1 })

		var all sync.WaitGroup
		for range maxStreams / 2 {
			conn := outsiders.dial()
			all.Go(func() {
				defer conn.Close()
				conn.Write(header)
				if n, err := io.Copy(conn, io.LimitReader(zeroReader{}, claimedLength)); err == nil {
					t.Errorf("all %d bytes were read", n)
				}
			})
		}
		all.Wait()

		before := heapInUse()
		partial := append(bytes.Clone(header), make([]byte, maxStreamBytes*3/4)...)
		outsiders.openIdle(2*maxStreams, partial)
		testutil.WaitFor(t, "the streams beyond the limit are closed", func() bool { return outsiders.closedByNode.Load() == maxStreams })
		if now := heapInUse(); now > before+maxStreams*4*maxStreamBytes {
			t.Errorf("the streams take %d KiB", (now-before)>>10)
		}

		// A slow peer is not evicted by later streams from another network.
		peer := &testClient{t: t, from: c.network.Host("127.0.0.2"), to: a.Addr()}
		slow := peer.dial()
		defer slow.Close()
		message := encryptStream(t, key, pingMessage, "c1")
		slow.Write(message[:20])
		outsiders.openIdle(2*maxStreams, partial[:20])
		testutil.WaitFor(t, "only the slow peer's stream has survived the newer ones", func() bool { return outsiders.closedByNode.Load() == 3*maxStreams+1 })
		slow.Write(message[20:])
		if got := readResponse(t, key, slow, "c1"); got[0] != ackMsg {
			t.Errorf("the slow peer received %q, want an ack", got)
		}

		stop := outsiders.flood(partial[:20])
		b := c.start(config("b", "127.0.0.2"))
		testutil.WaitFor(t, "b joins", func() bool { return a.member("b").Status == Alive && b.member("a").Status == Alive })
		for range 5 {
			if _, err := b.gossip.Join([]string{a.Addr()}); err != nil {
				t.Errorf("push/pull during the flood: %v", err)
			}
		}
		stop()

		outsiders.openIdle(10, partial[:20])
		if _, err := b.gossip.Join([]string{a.Addr()}); err != nil { // proves that the earlier streams have been accepted
			t.Error(err)
		}
		a.kill(t)
		testutil.WaitFor(t, "stopping a has closed its streams", func() bool { return outsiders.closedByNode.Load() == 4*maxStreams+10 })
		outsiders.wg.Wait()
	})
}

type zeroReader struct{}

func (zeroReader) Read(p []byte) (int, error) { clear(p); return len(p), nil }

// heapInUse returns the size of the live heap.
func heapInUse() uint64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return m.HeapAlloc
}

// The read limit also applies to the response from a seed's address.
func TestOversizedResponseIsNotRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		l, err := c.network.Host("127.0.0.66").Listen("127.0.0.66:0")
		if err != nil {
			t.Fatal(err)
		}
		var wg sync.WaitGroup
		defer wg.Wait()
		defer l.Close()
		var fullyRead atomic.Int64
		header := streamHeader(t, "", 20<<20) // a response has no label
		wg.Go(func() {
			for {
				conn, err := l.Accept()
				if err != nil {
					return
				}
				conn.Write(header)
				if _, err := io.Copy(conn, io.LimitReader(zeroReader{}, 20<<20)); err == nil {
					fullyRead.Add(1)
				}
				conn.Close()
			}
		})
		c.addrs = []string{l.Addr().String()}
		cfg := c.config("a", "127.0.0.1")
		cfg.Keys = [][]byte{make([]byte, 32)}
		a := c.start(cfg)
		testutil.WaitFor(t, "a reports the oversized response", func() bool { return strings.Contains(impairmentOf(a), "more than 256 KiB") })
		a.kill(t)
		if n := fullyRead.Load(); n > 0 {
			t.Errorf("%d oversized responses were read completely", n)
		}
	})
}

// The state of the maximum number of nodes, each of the maximum size, fits into a stream in both
// directions.
func TestLargestStateFitsInOneStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const nodes = 390
		state := []byte{pushPullMsg, 0x83}
		text := func(s string) { state = append(append(state, 0xa0|byte(len(s))), s...) }
		long := func(b []byte) {
			state = append(binary.BigEndian.AppendUint16(append(state, 0xda), uint16(len(b))), b...)
		}
		text("Nodes")
		state = binary.BigEndian.AppendUint16(append(state, 0xcd), nodes)
		text("UserStateLen")
		state = append(state, 0)
		text("Join")
		state = append(state, 0xc3)
		for i := range nodes {
			state = append(state, 0x87)
			text("Name")
			long(fmt.Appendf(nil, "%063d", i)) // the longest ID
			text("Addr")
			text(string(net.IPv4(127, 9, byte(i>>8), byte(i)).To16()))
			text("Port")
			state = append(state, 0xcd, 0, 9)
			text("Meta")
			long(bytes.Repeat([]byte{'m'}, memberlist.MetaMaxSize))
			text("Incarnation")
			state = append(state, 0xce, 0xff, 0, 0, 0)
			text("State")
			state = append(state, 0) // alive
			text("Vsn")
			text(string([]byte{1, 5, 2, 0, 0, 0}))
		}
		key := bytes.Repeat([]byte{7}, 32)
		c := newCluster(t)
		config := func(id, ip string) Config {
			cfg := c.config(id, ip)
			cfg.Keys = [][]byte{key}
			cfg.Timings.ProbeInterval = time.Hour // the made-up nodes must not be probed
			return cfg
		}
		a := c.start(config("a", "127.0.0.1"))
		conn, err := c.network.Host("127.0.0.66").Dial(t.Context(), a.Addr())
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		if _, err := conn.Write(encryptStream(t, key, state, "c1")); err != nil {
			t.Fatal(err)
		}
		if got := readResponse(t, key, conn, "c1"); got[0] != pushPullMsg {
			t.Fatalf("response = %.200q, want a push/pull message", got)
		}
		testutil.WaitFor(t, "a knows all nodes", func() bool { return len(a.Members()) == nodes+1 })
		b := c.start(config("b", "127.0.0.2"))
		testutil.WaitFor(t, "b learns all nodes from one response", func() bool { return len(b.Members()) == nodes+2 })
		if _, err := b.gossip.Join([]string{a.Addr()}); err != nil {
			t.Errorf("push/pull from b: %v", err)
		}
	})
}

func TestStreamDeadlineCannotBeExtended(t *testing.T) {
	for name, set := range map[string]func(*limitedConn) error{
		"none": func(*limitedConn) error { return nil },
		"both": func(s *limitedConn) error { return s.SetDeadline(time.Now().Add(time.Hour)) },
		"separate": func(s *limitedConn) error {
			return errors.Join(s.SetReadDeadline(time.Time{}), s.SetWriteDeadline(time.Time{}))
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			near, far := net.Pipe()
			defer near.Close()
			defer far.Close()
			began := time.Now()
			s := newLimitedConn(near, 2*time.Second)
			if err := set(s); err != nil {
				t.Fatal(err)
			}
			_, read := s.Read(make([]byte, 1))
			_, write := s.Write(make([]byte, 1))
			if d := time.Since(began); d != 2*time.Second || !errors.Is(read, os.ErrDeadlineExceeded) || !errors.Is(write, os.ErrDeadlineExceeded) {
				t.Errorf("%s: after %s: Read = %v, Write = %v; want timeouts after 2s", name, d, read, write)
			}
			if got := s.clampDeadline(began); !got.Equal(began) {
				t.Errorf("%s: an earlier deadline was changed to %s", name, got)
			}
		})
	}
}

func TestEvictsOldestStreamOfBusiestNetwork(t *testing.T) {
	for _, c := range []struct {
		from string
		want int
	}{
		{"10.0.0.1 10.0.0.2 10.0.0.3", 0},
		{"10.0.0.1 10.0.0.2 10.0.0.2 10.0.0.1 10.0.0.2", 1},
		{"10.0.0.1 ::ffff:10.0.0.2 10.0.0.2", 1},
		{"2001:db8:0:1::1 2001:db8::1 2001:db8::2", 1},
		{"10.0.0.1 fe80::1%eth0 fe80::2%eth1", 1},
	} {
		var open []*limitedConn
		for ip := range strings.FieldsSeq(c.from) {
			addr, err := net.ResolveTCPAddr("tcp", net.JoinHostPort(ip, "1"))
			if err != nil {
				t.Fatal(err)
			}
			open = append(open, &limitedConn{source: sourceNetwork(addr)})
		}
		if got := evictionIndex(open); got != c.want {
			t.Errorf("evictionIndex(%s) = %d, want %d", c.from, got, c.want)
		}
	}
}
