package proxy

import (
	"bufio"
	"io"
	"net"
	"orch/scripts/testkit/testutil"
	"strings"
	"sync"
	"testing"
	"time"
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
func startWithConfig(t *testing.T, cfg Config, table Table) *testProxy {
	t.Helper()
	return requestPath{}.startWithConfig(t, cfg, table)
}

func (via requestPath) startWithConfig(t testing.TB, cfg Config, table Table) *testProxy {
	t.Helper()
	cfg.Node, cfg.NetHTTP = "n1", via.netHTTP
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
