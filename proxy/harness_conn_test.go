package proxy

import (
	"bufio"
	"bytes"
	"io"
	"net"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"orch/scripts/testkit/testutil"
)

// testTimeout limits every wait in these tests. It is far more than a loaded machine needs.
const testTimeout = 20 * time.Second

// scriptedConn is one end of a connection on which a test sends and expects raw bytes.
type scriptedConn struct {
	*net.TCPConn
	in *bufio.Reader
	t  testing.TB
}

func newScriptedConn(t testing.TB, c net.Conn) *scriptedConn {
	c.SetDeadline(time.Now().Add(testTimeout))
	return &scriptedConn{c.(*net.TCPConn), bufio.NewReader(c), t}
}

// dialProxy opens a client connection to a proxy.
func dialProxy(t *testing.T, p *testProxy) *scriptedConn {
	t.Helper()
	c, err := net.Dial("tcp", strings.TrimPrefix(p.url, "http://"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return newScriptedConn(t, c)
}

// send writes text. A failure shows up in the next read.
func (c *scriptedConn) send(text string) { io.WriteString(c, text) }

// readHeader reads the next header including its empty line. It returns "" at EOF.
func (c *scriptedConn) readHeader() string {
	var b strings.Builder
	for {
		line, err := c.in.ReadString('\n')
		b.WriteString(line)
		if err != nil {
			if b.Len() > 0 {
				c.t.Errorf("truncated header: %q, %v", b.String(), err)
			}
			return ""
		}
		if line == "\r\n" {
			return b.String()
		}
	}
}

// expect reads len(text) bytes and reports whether they match.
func (c *scriptedConn) expect(text string) bool {
	c.t.Helper()
	b := make([]byte, len(text))
	n, err := io.ReadFull(c.in, b)
	if string(b[:n]) != text {
		c.t.Errorf("read %q (%v), want %q", b[:n], err, text)
	}
	return string(b[:n]) == text
}

// expectEOF reports whether the peer closes the connection without sending more.
func (c *scriptedConn) expectEOF() bool {
	c.t.Helper()
	b, err := io.ReadAll(c.in)
	if e, ok := err.(net.Error); ok && e.Timeout() || len(b) > 0 {
		c.t.Errorf("read %q, %v, want EOF", b, err)
		return false
	}
	return true
}

// scriptedRow returns a row that calls serve for each connection, in a goroutine that the test's
// cleanup waits for.
func scriptedRow(t testing.TB, number int, serve func(*scriptedConn)) Row {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	return scriptedRowOn(t, l, number, serve)
}

// scriptedRowOn is like scriptedRow, with the given listener.
func scriptedRowOn(t testing.TB, l net.Listener, number int, serve func(*scriptedConn)) Row {
	t.Helper()
	var serving sync.WaitGroup
	serving.Go(func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			serving.Go(func() {
				defer c.Close()
				serve(newScriptedConn(t, c))
			})
		}
	})
	t.Cleanup(func() {
		l.Close()
		serving.Wait()
	})
	return Row{Number: number, Generation: 1, Node: "n1", Addr: l.Addr().String(), Direct: true}
}

// startWithConfig runs a proxy with the given configuration.
func startWithConfig(t testing.TB, cfg Config, table Table) *testProxy {
	t.Helper()
	cfg.Node = "n1"
	return startProxyWith(t, cfg, &turnCounter{}, table)
}

// untimedTable returns a table whose service has no response timeout.
func untimedTable(rows ...Row) Table {
	table := actsTable(1, rows...)
	table.Services[0].Timeout = 0
	table.Services[0].DebugHeaders = false
	return table
}

// await receives from c, and fails the test after testTimeout.
func await[T any](t *testing.T, c <-chan T, what string) T {
	t.Helper()
	select {
	case v := <-c:
		return v
	case <-time.After(testTimeout):
		t.Fatalf("timed out waiting for %s", what)
		panic("unreachable")
	}
}

// awaitSweep waits until the proxy's clock has advanced by d and a complete sweep has run since.
// Any timeout of at most d that was pending at the call has then fired.
func awaitSweep(t *testing.T, p *Proxy, d time.Duration) {
	t.Helper()
	target := p.clients.elapsedMillis() + d.Milliseconds()
	testutil.WaitFor(t, "the proxy's clock advances", func() bool { return p.clients.now.Load() > target })
	started := p.clients.now.Load()
	testutil.WaitFor(t, "the next sweep starts", func() bool { return p.clients.now.Load() > started })
}

// awaitStop shuts the proxy down, and fails the test if that blocks.
func awaitStop(t *testing.T, p *testProxy) {
	t.Helper()
	stopped := make(chan struct{})
	go func() { p.stop(); close(stopped) }()
	await(t, stopped, "shutdown")
}

// memConn is an in-memory client connection for net/http's server, with all of its input known in
// advance. It returns EOF only when the server waits for more of a message. During a request,
// net/http would treat EOF as a disconnect.
type memConn struct {
	in      bytes.Reader
	from    net.IP
	mu      sync.Mutex
	wake    chan struct{} // closed and replaced when the deadline changes
	expired bool          // the read deadline is in the past
	closed  chan struct{}
	once    sync.Once
	out     bytes.Buffer
}

func newMemConn(from net.IP, in []byte) *memConn {
	m := &memConn{from: from, wake: make(chan struct{}), closed: make(chan struct{})}
	m.in.Reset(in)
	return m
}

// Read implements net.Conn. Only net/http's background read, which detects disconnects, reads a
// single byte.
func (m *memConn) Read(b []byte) (int, error) {
	for {
		m.mu.Lock()
		expired, wake := m.expired, m.wake
		var n int
		var err error
		if !expired {
			n, err = m.in.Read(b)
		}
		m.mu.Unlock()
		switch {
		case expired:
			return 0, os.ErrDeadlineExceeded
		case n > 0 || err == nil || len(b) > 1:
			return n, err
		}
		select {
		case <-m.closed:
			return 0, net.ErrClosed
		case <-wake:
		}
	}
}

func (m *memConn) Write(b []byte) (int, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.out.Write(b)
}

func (m *memConn) Close() error {
	m.once.Do(func() { close(m.closed) })
	return nil
}

func (m *memConn) SetReadDeadline(t time.Time) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.expired = !t.IsZero() && !t.After(time.Now())
	close(m.wake)
	m.wake = make(chan struct{})
	return nil
}

func (m *memConn) SetDeadline(t time.Time) error    { return m.SetReadDeadline(t) }
func (m *memConn) SetWriteDeadline(time.Time) error { return nil }
func (m *memConn) LocalAddr() net.Addr              { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 80} }
func (m *memConn) RemoteAddr() net.Addr             { return &net.TCPAddr{IP: m.from, Port: 8} }

// awaitOutput waits until the server has closed the connection, and returns what it wrote.
func (m *memConn) awaitOutput() []byte {
	<-m.closed
	m.mu.Lock()
	defer m.mu.Unlock()
	return bytes.Clone(m.out.Bytes())
}

// memListener is a listener for memConns.
type memListener struct {
	conns chan *memConn
	done  chan struct{}
	once  sync.Once
}

func newMemListener() *memListener {
	return &memListener{conns: make(chan *memConn), done: make(chan struct{})}
}

// serve passes a client's input to the server and returns the responses.
func (l *memListener) serve(from net.IP, in []byte) ([]byte, error) {
	m := newMemConn(from, in)
	select {
	case l.conns <- m:
		return m.awaitOutput(), nil
	case <-l.done:
		return nil, io.ErrClosedPipe
	}
}

func (l *memListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.done:
		return nil, net.ErrClosed
	}
}

func (l *memListener) Close() error {
	l.once.Do(func() { close(l.done) })
	return nil
}

func (l *memListener) Addr() net.Addr { return &net.TCPAddr{} }
