package proxy

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"net/http"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"orch/scripts/testkit/testutil"

	"golang.org/x/sys/unix"
)

// TestBodyLimitsEndWhenResponseStarts checks that the request body's timeout and minimum rate no
// longer apply once the row responds.
func TestBodyLimitsEndWhenResponseStarts(t *testing.T) {
	pause := 200 * time.Millisecond
	cfg := Config{BodyTimeout: pause, MinBodyRate: 1000, MinBodyAfter: time.Second}
	for name, start := range map[string]func(*testing.T, Table) (*testProxy, *http.Client){
		"native": func(t *testing.T, table Table) (*testProxy, *http.Client) {
			tr := &http.Transport{}
			t.Cleanup(tr.CloseIdleConnections)
			return startWithConfig(t, cfg, table), &http.Client{Transport: tr, Timeout: testTimeout}
		},
		"HTTP/2": func(t *testing.T, table Table) (*testProxy, *http.Client) {
			p, addr := startTLSWithConfig(t, cfg, table)
			t.Cleanup(p.stop)
			p.url = "https://" + addr
			return p, http2Client(t)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			resume := make(chan struct{})
			p, client := start(t, untimedTable(startBackend(t, 1, func(w http.ResponseWriter, r *http.Request) {
				http.NewResponseController(w).EnableFullDuplex()
				w.WriteHeader(http.StatusOK)
				w.(http.Flusher).Flush()
				<-resume
				for b := make([]byte, 1); ; {
					n, err := r.Body.Read(b)
					w.Write(b[:n])
					w.(http.Flusher).Flush()
					if err != nil {
						return
					}
				}
			})))
			body, sent := io.Pipe()
			go io.WriteString(sent, "a")
			resp, err := client.Post(p.url, "text/plain", body)
			if err != nil {
				t.Fatal(err)
			}
			defer resp.Body.Close()
			awaitSweep(t, p.Proxy, 6*pause) // past the limits that must not apply
			close(resume)
			var got [3]byte
			for i, next := range []string{"b", "c", ""} {
				if _, err := io.ReadFull(resp.Body, got[i:i+1]); err != nil {
					t.Fatalf("unexpected data %q, %v", got[:i], err)
				}
				io.WriteString(sent, next)
			}
			sent.Close()
			if b, err := io.ReadAll(resp.Body); err != nil || string(got[:])+string(b) != "abc" {
				t.Errorf("echo = %q and %q, %v, want abc", got, b, err)
			}
		})
	}
}

// shrinkSocketBuffers minimizes a socket's kernel buffers.
func shrinkSocketBuffers(_, _ string, raw syscall.RawConn) (err error) {
	if cerr := raw.Control(func(fd uintptr) {
		if err = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RCVBUF, 4<<10); err == nil {
			err = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_SNDBUF, 2<<10)
		}
	}); cerr != nil {
		return cerr
	}
	return err
}

// TestUpstreamThatStopsReadingDoesNotBlockClient uses a row that responds and keeps its connection
// open, but stops reading a body that the proxy has fully read. The client must get the whole
// response, and the next one.
func TestUpstreamThatStopsReadingDoesNotBlockClient(t *testing.T) {
	const rest = 100 // body bytes that arrive with the header
	header := func(length int) string {
		h := fmt.Sprintf("POST / HTTP/1.1\r\nHost: h\r\nContent-Length: %d\r\nX: ", length)
		return h + strings.Repeat("x", initialBufferSize-rest-len(h)-4) + "\r\n\r\n"
	}
	respBody := randomBytes(256 << 10)
	l, err := (&net.ListenConfig{Control: shrinkSocketBuffers}).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ended := make(chan struct{})
	row := scriptedRowOn(t, l, 1, func(w *scriptedConn) {
		if h := w.readHeader(); strings.Contains(h, "\r\nContent-Length: 4\r\n") {
			w.expect("body")
			w.send(okResponse)
			return
		}
		testutil.WaitFor(t, "the end of the body arrives", func() bool { // so the proxy has read all of it
			n := 0
			rawSocket(w.TCPConn).Control(func(fd uintptr) { n, err = unix.IoctlGetInt(int(fd), unix.SIOCINQ) })
			return n+w.in.Buffered() > rest || err != nil
		})
		w.send(fmt.Sprintf("HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n", len(respBody)))
		w.Write(respBody)
		<-ended
	})
	defer close(ended)
	p := startProxyWith(t, Config{Node: "n1"}, &turnCounter{}, untimedTable(row), func(p *Proxy) { p.dialer.Control = shrinkSocketBuffers })
	c := dialProxy(t, p)
	body := randomBytes(rest + copySize - 1)
	c.send(header(len(body)) + string(body))
	resp, err := http.ReadResponse(c.in, nil)
	if err != nil || resp.Close {
		t.Fatalf("unexpected response %+v, %v", resp, err)
	}
	if got, err := io.ReadAll(resp.Body); err != nil || !bytes.Equal(got, respBody) {
		t.Errorf("received %d of %d bytes: %v", len(got), len(respBody), err)
	}
	testutil.WaitFor(t, "the row is released", func() bool { return len(p.InFlight()) == 0 })
	c.send(postRequest)
	if header := c.readHeader(); !strings.HasPrefix(header, "HTTP/1.1 200 ") {
		t.Errorf("unexpected response header %q", header)
	}
	c.expect("ok")
}

// TestSlowPumpDoesNotCloseConnection checks that a connection whose body was sent completely is
// kept, however late the pump finishes.
func TestSlowPumpDoesNotCloseConnection(t *testing.T) {
	received := make(chan bool, 1)
	row := scriptedRow(t, 1, func(w *scriptedConn) { received <- w.expect("body" + getRequest) })
	rc, err := New(Config{DialTimeout: testTimeout}, nil, nil).dial(t.Context(), row.Addr)
	if err != nil {
		t.Fatal(err)
	}
	defer rc.Close()
	io.WriteString(rc, "body")
	p := &bodyPump{rc: rc, done: make(chan struct{})}
	p.consumed.Store(true)
	go func() { // finish only after stop has given up waiting and expired the write deadline
		for _, err := rc.Write(nil); err == nil; _, err = rc.Write(nil) {
			runtime.Gosched()
		}
		close(p.done)
	}()
	if err := p.stop(rc); err != nil || p.aborted() {
		t.Errorf("stop closed the connection: err = %v", err)
	}
	if _, err := io.WriteString(rc, getRequest); err != nil {
		t.Errorf("the next request: %v", err)
	}
	await(t, received, "the next request")
}
