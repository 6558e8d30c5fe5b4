package proxy

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"orch/scripts/testkit/testutil"
)

// TestBodyLimitsEndWhenResponseStarts checks that the request body's timeout and minimum rate no
// longer apply once the row responds.
func TestBodyLimitsEndWhenResponseStarts(t *testing.T) {
	pause := 200 * time.Millisecond
	cfg := Config{BodyTimeout: pause, MinBodyRate: 1000, MinBodyAfter: time.Second}
	forEachPlainPair(t, func(t *testing.T, pp protocolPair) {
		resume := make(chan struct{})
		row := pp.startRow(t, 1, func(w http.ResponseWriter, r *http.Request) {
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
		})
		p := startWithConfig(t, cfg, withoutBuffer(untimedTable(row)))
		body, sent := io.Pipe()
		go io.WriteString(sent, "a")
		resp, err := pp.client(t).Post(p.url, "text/plain", body)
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
	table := withoutBuffer(withKeepAlive(untimedTable(row)))
	p := startProxyWith(t, Config{Node: "n1"}, &turnCounter{}, table, func(p *Proxy) {
		p.cfg.Dial = dialWithControl(func(_ context.Context, addr string, raw syscall.RawConn) error {
			return shrinkSocketBuffers("tcp", addr, raw)
		})
	})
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
	rc, err := New(Config{DialTimeout: testTimeout}, nil, nil).dial(t.Context(), &upstream{Row: row})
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
	if err := p.stop(rc); err != nil || !p.sentAll() {
		t.Errorf("stop closed the connection: err = %v", err)
	}
	if _, err := io.WriteString(rc, getRequest); err != nil {
		t.Errorf("the next request: %v", err)
	}
	await(t, received, "the next request")
}

// randomBytes returns deterministic random data, which reveals lost, duplicated or reordered bytes.
func randomBytes(n int) []byte {
	r := rand.New(rand.NewPCG(1, 2))
	b := make([]byte, n)
	for i := range b {
		b[i] = byte(r.Uint32())
	}
	return b
}

// TestLargeBodies checks both directions, with fixed-length and chunked framing.
func TestLargeBodies(t *testing.T) { forEachPlainPair(t, testLargeBodies) }

func testLargeBodies(t *testing.T, pp protocolPair) {
	row := pp.startRow(t, 1, func(w http.ResponseWriter, r *http.Request) {
		b, err := io.ReadAll(r.Body)
		if err != nil {
			w.WriteHeader(http.StatusBadRequest)
			return
		}
		if r.ContentLength < 0 {
			w.(http.Flusher).Flush() // makes the response chunked too
		}
		w.Write(b)
	})
	p := startProxy(t, "n1", &turnCounter{}, actsTable(1, row))
	for _, size := range []int{1, spliceThreshold - 1, spliceThreshold + 1, 100_000, 1 << 20} {
		body := randomBytes(size)
		for _, chunked := range []bool{false, true} {
			var r io.Reader = bytes.NewReader(body)
			if chunked {
				r = io.MultiReader(r)
			}
			resp, err := pp.client(t).Post(p.url+"/x", "text/plain", r)
			if err != nil {
				t.Fatal(err)
			}
			got, err := io.ReadAll(resp.Body)
			resp.Body.Close()
			if err != nil || !bytes.Equal(got, body) {
				t.Errorf("%d bytes, chunked %t: %d came back, %v", size, chunked, len(got), err)
			}
		}
	}
	pp.client(t).CloseIdleConnections()
}

// TestSlowReaderIsNotIdle uses a client that reads steadily, but so slowly that the kernel accepts
// no writes for longer than BodyTimeout.
func TestSlowReaderIsNotIdle(t *testing.T) {
	body := randomBytes(8 << 20)
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Length", strconv.Itoa(len(body)))
		w.Write(body)
	}))
	t.Cleanup(s.Close)
	source := &turnCounter{}
	p := New(Config{Node: "n1", DrainTimeout: time.Second, BodyTimeout: 2 * time.Second}, nodeTurns{source, "n1"}, &suspectRecorder{})
	p.SetTable(actsTable(1, Row{Number: 1, Generation: 1, Addr: s.Listener.Addr().String(), Direct: true}))
	l, err := Listen(t.Context(), "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- p.Run(ctx, l) }()
	t.Cleanup(func() {
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	c, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	c.(*net.TCPConn).SetReadBuffer(32 << 10)
	io.Copy(c, strings.NewReader("GET / HTTP/1.1\r\nHost: h\r\nConnection: close\r\n\r\n"))
	r := bufio.NewReader(c)
	resp, err := http.ReadResponse(r, nil)
	if err != nil {
		t.Fatal(err)
	}
	// Avoid a growing buffer, which pauses for a second under the race detector.
	got, data := 0, make([]byte, 15_000)
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	for want := range slices.Chunk(body, len(data)) {
		if n, err := io.ReadFull(resp.Body, data[:len(want)]); err != nil || !bytes.Equal(data[:n], want) {
			t.Fatalf("after %d bytes, the next %d differ from the row's: %v", got, n, err)
		}
		if got += len(want); got > 4<<20 && got < 5<<20 { // let the kernel's buffer grow first
			<-tick.C
		}
	}
	if rest, err := io.ReadAll(resp.Body); len(rest) > 0 || err != nil {
		t.Errorf("got %d extra bytes, %v", len(rest), err)
	}
}

// TestStalledReaderTimesOut checks that a client that stops reading releases its row.
func TestStalledReaderTimesOut(t *testing.T) {
	ended := make(chan error, 1)
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		var err error
		for part := randomBytes(1 << 20); err == nil; {
			_, err = w.Write(part)
		}
		ended <- err
	}))
	t.Cleanup(s.Close)
	p := startWithConfig(t, Config{BodyTimeout: 400 * time.Millisecond}, untimedTable(Row{
		Number: 1, Generation: 1, Addr: s.Listener.Addr().String(), Direct: true,
	}))
	c, err := net.Dial("tcp", strings.TrimPrefix(p.url, "http://"))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	io.WriteString(c, "GET / HTTP/1.1\r\nHost: h\r\n\r\n")
	if _, err := io.CopyN(io.Discard, c, 1<<20); err != nil {
		t.Fatal(err)
	}
	await(t, ended, "the unread response to be aborted")
}
