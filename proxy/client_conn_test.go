package proxy

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"net/http"
	"runtime"
	"strings"
	"testing"
	"time"

	"orch/scripts/testkit/testutil"
)

// TestHalfClose checks that a client that sends and half-closes at once gets its response and then
// EOF, without waiting for the idle timeout.
func TestHalfClose(t *testing.T) {
	p := startProxy(t, "n1", &turnCounter{},
		actsTable(1, startBackend(t, 1, func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "hello") })))
	for range 50 {
		for sent, want := range map[string]string{
			"GET / HTTP/1.1\r\nHost: h\r\n\r\n":                                       "hello",
			"GET / HTTP/1.1\r\nHost: h\r\n\r\nGET / HT":                               "hello",
			"POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 9\r\n\r\nabc":              "400 Bad Request",
			"POST / HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nab": "400 Bad Request",
			"GET / HT": "",
			"":         "",
		} {
			c, err := net.Dial("tcp", strings.TrimPrefix(p.url, "http://"))
			if err != nil {
				t.Fatal(err)
			}
			c.SetDeadline(time.Now().Add(testTimeout))
			io.WriteString(c, sent)
			c.(*net.TCPConn).CloseWrite()
			got, err := io.ReadAll(c)
			c.Close()
			if err != nil || !strings.Contains(string(got), want) {
				t.Fatalf("%q: %q, %v", sent, got, err)
			}
		}
	}
}

// TestBodyAfterLongHeader checks that no body data is lost when the header has made the buffer
// grow.
func TestBodyAfterLongHeader(t *testing.T) {
	bodies := make(chan string, 2)
	p := startProxy(t, "n1", &turnCounter{}, actsTable(1, startBackend(t, 1, func(w http.ResponseWriter, r *http.Request) {
		b, _ := io.ReadAll(r.Body)
		bodies <- string(b)
	})))
	c, err := net.Dial("tcp", strings.TrimPrefix(p.url, "http://"))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	c.SetDeadline(time.Now().Add(testTimeout))
	var req, want bytes.Buffer
	fmt.Fprintf(&req, "POST / HTTP/1.1\r\nHost: h\r\nX: %s\r\nTransfer-Encoding: chunked\r\n\r\n", strings.Repeat("x", 40<<10))
	for i := range 4096 {
		fmt.Fprintf(&want, "%016d", i)
		fmt.Fprintf(&req, "10\r\n%016d\r\n", i)
	}
	req.WriteString("0\r\n\r\nGET / HTTP/1.1\r\nHost: h\r\nConnection: close\r\n\r\n")
	go c.Write(req.Bytes())
	got, err := io.ReadAll(c)
	if err != nil || strings.Count(string(got), " 200 OK") != 2 {
		t.Fatalf("unexpected data %q, %v", got, err)
	}
	if b := <-bodies; b != want.String() {
		t.Errorf("the row received %d bytes, want %d", len(b), want.Len())
	}
}

// TestIdleConnectionsStayUnderMemoryLimit checks that a thousand idle keep-alive connections use
// only a few KiB each.
func TestIdleConnectionsStayUnderMemoryLimit(t *testing.T) {
	const limit = 6 << 10 // bytes per connection, including both ends and the netpoller
	p := startProxy(t, "n1", &turnCounter{}, actsTable(1, fixedResponseRow(t, 1)))
	heap := func() uint64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.GC() // sync.Pool keeps its contents for one more cycle
		runtime.ReadMemStats(&m)
		return m.HeapAlloc
	}
	var conns []net.Conn
	defer func() {
		for _, c := range conns {
			c.Close()
		}
	}()
	before := heap()
	buf := make([]byte, 4<<10)
	for range 1000 {
		c, err := net.Dial("tcp", strings.TrimPrefix(p.url, "http://"))
		if err != nil {
			t.Fatal(err)
		}
		conns = append(conns, c)
		c.SetDeadline(time.Now().Add(testTimeout))
		io.WriteString(c, getRequest)
		for n := 0; !bytes.HasSuffix(buf[:n], []byte("hello")); {
			m, err := c.Read(buf[n:])
			if err != nil {
				t.Fatal(err)
			}
			n += m
		}
	}
	testutil.WaitFor(t, "all buffers are released", func() bool { return heap() < before+uint64(len(conns))*limit })
}
