package proxy

import (
	"bufio"
	"io"
	"net"
	"strings"
	"sync"
	"testing"
	"time"
)

// testTimeout bounds every wait of these tests: far more than a loaded machine needs.
const testTimeout = 20 * time.Second

// scriptedConn is one end of a connection that a test speaks by hand.
type scriptedConn struct {
	*net.TCPConn
	in *bufio.Reader
	t  testing.TB
}

func newScriptedConn(t testing.TB, c net.Conn) *scriptedConn {
	c.SetDeadline(time.Now().Add(testTimeout))
	return &scriptedConn{c.(*net.TCPConn), bufio.NewReader(c), t}
}

// dialProxy opens a client's connection to a proxy.
func dialProxy(t *testing.T, p *testProxy) *scriptedConn {
	t.Helper()
	c, err := net.Dial("tcp", strings.TrimPrefix(p.url, "http://"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return newScriptedConn(t, c)
}

// send writes text; a failure shows in what is read next.
func (w *scriptedConn) send(text string) { io.WriteString(w, text) }

// readHeader reads the next head, to its empty line; "" at the end of the connection.
func (w *scriptedConn) readHeader() string {
	var b strings.Builder
	for {
		line, err := w.in.ReadString('\n')
		b.WriteString(line)
		if err != nil {
			if b.Len() > 0 {
				w.t.Errorf("a head ends in its middle: %q, %v", b.String(), err)
			}
			return ""
		}
		if line == "\r\n" {
			return b.String()
		}
	}
}

// expect reads exactly the given text.
func (w *scriptedConn) expect(text string) bool {
	w.t.Helper()
	b := make([]byte, len(text))
	n, err := io.ReadFull(w.in, b)
	if string(b[:n]) != text {
		w.t.Errorf("heard %q (%v), want %q", b[:n], err, text)
	}
	return string(b[:n]) == text
}

// expectEOF says whether the other side closes without another byte.
func (w *scriptedConn) expectEOF() bool {
	w.t.Helper()
	b, err := io.ReadAll(w.in)
	if e, ok := err.(net.Error); ok && e.Timeout() || len(b) > 0 {
		w.t.Errorf("%q comes where the end should: %v", b, err)
		return false
	}
	return true
}

// scriptedRow is a row whose connections are served by hand, each by a goroutine that is
// waited for at the end of the test.
func scriptedRow(t *testing.T, number int, serve func(*scriptedConn)) Row {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	return scriptedRowOn(t, l, number, serve)
}

// scriptedRowOn is scriptedRow with a listener of its own.
func scriptedRowOn(t *testing.T, l net.Listener, number int, serve func(*scriptedConn)) Row {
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

// startWithConfig runs a proxy with limits of its own.
func startWithConfig(t *testing.T, cfg Config, table Table) *testProxy {
	t.Helper()
	cfg.Node, cfg.NetHTTP = "n1", useNetHTTP
	return startProxyWith(t, cfg, &turnCounter{}, table)
}

// untimedTable is a table whose service has no limit on the time of an answer.
func untimedTable(rows ...Row) Table {
	table := actsTable(1, rows...)
	table.Services[0].Timeout = 0
	table.Services[0].DebugHeaders = false
	return table
}

// await waits for an event of the other side of the proxy.
func await[T any](t *testing.T, c <-chan T, what string) T {
	t.Helper()
	select {
	case v := <-c:
		return v
	case <-time.After(testTimeout):
		t.Fatalf("%s does not come", what)
		panic("unreachable")
	}
}
