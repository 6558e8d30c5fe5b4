package membership

import (
	"bytes"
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

	"orch/scripts/local"

	"github.com/hashicorp/memberlist"
)

// Kinds of message of memberlist's.
const (
	ackMsg      = 2
	pushPullMsg = 6
	encryptMsg  = 10
)

// pingMessage asks node a for an answer.
var pingMessage = []byte{0, 0x82, 0xa5, 'S', 'e', 'q', 'N', 'o', 1, 0xa4, 'N', 'o', 'd', 'e', 0xa1, 'a'}

// streamHeader is the head of a stream whose message has a length, which takes no key to say.
func streamHeader(t testing.TB, label string, length int) []byte {
	header, err := memberlist.AddLabelHeaderToPacket([]byte{encryptMsg}, label)
	if err != nil {
		t.Fatal(err)
	}
	return binary.BigEndian.AppendUint32(header, uint32(length))
}

// encryptStream is a message as a stream, encrypted with a key.
func encryptStream(t testing.TB, key, message []byte, label string) []byte {
	gcm, nonce := newGCM(t, key)
	b := streamHeader(t, label, 1+len(nonce)+len(message)+gcm.Overhead())
	additionalData := append(bytes.Clone(b[len(b)-5:]), label...)
	return gcm.Seal(append(append(b, 1), nonce...), nonce, message, additionalData)
}

// readResponse is the message that comes back on a stream.
func readResponse(t testing.TB, key []byte, c net.Conn, label string) []byte {
	t.Helper()
	c.SetReadDeadline(time.Now().Add(testTimeout))
	b, err := io.ReadAll(c)
	gcm, nonce := newGCM(t, key)
	if err != nil || len(b) < 6+len(nonce) {
		t.Fatalf("%d bytes, %v", len(b), err)
	}
	copy(nonce, b[6:])
	plain, err := gcm.Open(nil, nonce, b[6+len(nonce):], append(bytes.Clone(b[:5]), label...))
	if err != nil {
		t.Fatal(err)
	}
	return plain
}

// testClient are connections to a node from one address.
type testClient struct {
	t            *testing.T
	from         net.IP
	to           string
	closedByNode atomic.Int64 // how many the node has closed
	wg           sync.WaitGroup
}

func (c *testClient) dial() net.Conn {
	conn, err := (&net.Dialer{LocalAddr: &net.TCPAddr{IP: c.from}}).Dial("tcp", c.to)
	if err != nil {
		c.t.Fatal(err)
	}
	return conn
}

// openIdle opens connections and leaves them, with something sent on each.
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

// flood opens connections as fast as the node closes others, and returns how to end that.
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
			conn, err := (&net.Dialer{LocalAddr: &net.TCPAddr{IP: c.from}}).Dial("tcp", c.to)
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

// TestUnauthenticatedStreamsAreLimited: whoever knows the cluster's ID and no key can have a node read
// and keep little, on few connections, and shuts nobody out.
func TestUnauthenticatedStreamsAreLimited(t *testing.T) {
	key := bytes.Repeat([]byte{7}, 32)
	c := &testCluster{t: t}
	config := func(id, ip string) Config {
		cfg := c.config(id, ip)
		cfg.Keys = [][]byte{key}
		cfg.Timings.Stream = time.Minute // nothing here ends because its time is over
		return cfg
	}
	a := c.start(config("a", "127.0.0.1"))
	const claimedLength = 20 << 20 // what memberlist itself would read
	header := streamHeader(t, "c1", claimedLength)
	outsiders := &testClient{t: t, from: net.IPv4(127, 0, 0, 66), to: a.Addr()}
	local.Until(t, "a has looked around", func() bool { return len(a.Members()) == 1 })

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
	local.Until(t, "all but some are closed", func() bool { return outsiders.closedByNode.Load() == maxStreams })
	if now := heapInUse(); now > before+maxStreams*4*maxStreamBytes {
		t.Errorf("they take %d KiB", (now-before)>>10)
	}

	// A peer that is slow is not closed for those who come after it from elsewhere.
	peer := &testClient{t: t, from: net.IPv4(127, 0, 0, 2), to: a.Addr()}
	slow := peer.dial()
	defer slow.Close()
	message := encryptStream(t, key, pingMessage, "c1")
	slow.Write(message[:20])
	outsiders.openIdle(2*maxStreams, partial[:20])
	local.Until(t, "all but one less are closed", func() bool { return outsiders.closedByNode.Load() == 3*maxStreams+1 })
	slow.Write(message[20:])
	if got := readResponse(t, key, slow, "c1"); got[0] != ackMsg {
		t.Errorf("the slow peer gets %q", got)
	}

	stop := outsiders.flood(partial[:20])
	b := c.start(config("b", "127.0.0.2"))
	local.Until(t, "b joins", func() bool { return a.member("b").Status == Alive && b.member("a").Status == Alive })
	for range 5 {
		if _, err := b.gossip.Join([]string{a.Addr()}); err != nil {
			t.Errorf("an exchange of states: %v", err)
		}
	}
	stop()

	outsiders.openIdle(10, partial[:20])
	if _, err := b.gossip.Join([]string{a.Addr()}); err != nil { // then those before it have been accepted
		t.Error(err)
	}
	a.kill(t)
	local.Until(t, "the end of a is the end of its streams", func() bool { return outsiders.closedByNode.Load() == 4*maxStreams+10 })
	outsiders.wg.Wait()
}

type zeroReader struct{}

func (zeroReader) Read(p []byte) (int, error) { clear(p); return len(p), nil }

// heapInUse is what is in use.
func heapInUse() uint64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return m.HeapAlloc
}

// TestOversizedResponseIsNotRead: whoever is at the address of a node can not have another read more.
func TestOversizedResponseIsNotRead(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.66:0")
	if err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	defer l.Close()
	var fullyRead atomic.Int64
	header := streamHeader(t, "", 20<<20) // an answer has no label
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
	c := &testCluster{t: t, addrs: []string{l.Addr().String()}}
	cfg := c.config("a", "127.0.0.1")
	cfg.Keys = [][]byte{make([]byte, 32)}
	a := c.start(cfg)
	local.Until(t, "a says what is wrong", func() bool { return strings.Contains(impairmentOf(a), "more than 256 KiB") })
	a.kill(t)
	if n := fullyRead.Load(); n > 0 {
		t.Errorf("%d long answers were read", n)
	}
}

// TestLargestStateFitsInOneStream: the state of as many nodes as there is room for, each as large as it
// can be, goes over a stream both ways.
func TestLargestStateFitsInOneStream(t *testing.T) {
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
	c := &testCluster{t: t}
	config := func(id, ip string) Config {
		cfg := c.config(id, ip)
		cfg.Keys = [][]byte{key}
		cfg.Timings.ProbeInterval = time.Hour // nobody finds out that there are none
		return cfg
	}
	a := c.start(config("a", "127.0.0.1"))
	conn, err := net.Dial("tcp", a.Addr())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if _, err := conn.Write(encryptStream(t, key, state, "c1")); err != nil {
		t.Fatal(err)
	}
	if got := readResponse(t, key, conn, "c1"); got[0] != pushPullMsg {
		t.Fatalf("the answer is %.200q", got)
	}
	local.Until(t, "a knows them", func() bool { return len(a.Members()) == nodes+1 })
	b := c.start(config("b", "127.0.0.2"))
	local.Until(t, "b hears of them in one answer", func() bool { return len(b.Members()) == nodes+2 })
	if _, err := b.gossip.Join([]string{a.Addr()}); err != nil {
		t.Errorf("b tells of them: %v", err)
	}
}

// TestStreamDeadlineCannotBeExtended at its time, whatever deadline its user sets.
func TestStreamDeadlineCannotBeExtended(t *testing.T) {
	for name, set := range map[string]func(*limitedConn) error{
		"none": func(*limitedConn) error { return nil },
		"both": func(s *limitedConn) error { return s.SetDeadline(time.Now().Add(time.Hour)) },
		"apart": func(s *limitedConn) error {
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
				t.Errorf("%s: after %s: %v, %v", name, d, read, write)
			}
			if got := s.clampDeadline(began); !got.Equal(began) {
				t.Errorf("%s: a sooner deadline becomes %s", name, got)
			}
		})
	}
}

// TestEvictsOldestStreamOfBusiestNetwork goes where most come from, and there to the oldest.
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
			at, err := net.ResolveTCPAddr("tcp", net.JoinHostPort(ip, "1"))
			if err != nil {
				t.Fatal(err)
			}
			open = append(open, &limitedConn{source: sourceNetwork(at)})
		}
		if got := evictionIndex(open); got != c.want {
			t.Errorf("%s: %d, want %d", c.from, got, c.want)
		}
	}
}
