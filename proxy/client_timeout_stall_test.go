package proxy

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"runtime"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sys/unix"

	"orch/scripts/testkit/testutil"
)

// TestDrainAbortsStalledRequests checks that shutdown does not wait for a request that is stalled
// before its response, within it, or within its body.
func TestDrainAbortsStalledRequests(t *testing.T) {
	for name, sent := range map[string]string{
		"no response":     getRequest,
		"half a response": "GET /half HTTP/1.1\r\nHost: h\r\n\r\n",
		"half a body":     "POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 100000\r\n\r\nxx",
	} {
		t.Run(name, func(t *testing.T) {
			entered, release := make(chan struct{}, 1), make(chan struct{})
			defer close(release)
			row := scriptedRow(t, 1, func(c *scriptedConn) {
				if strings.HasPrefix(c.readHeader(), "GET /half") {
					c.send("HTTP/1.1 200 OK\r\nContent-Length: 10\r\n\r\nhalf")
				}
				entered <- struct{}{}
				<-release
			})
			p := startWithConfig(t, Config{DrainTimeout: 200 * time.Millisecond}, withoutBuffer(untimedTable(row)))
			c := dialProxy(t, p)
			c.send(sent)
			await(t, entered, "the request")
			awaitStop(t, p)
			if n := p.InFlight(); len(n) > 0 {
				t.Errorf("in flight after shutdown = %v, want none", n)
			}
		})
	}
}

// TestHeldRequestIgnoresIdleTimeout checks that a request that waits for a row is not subject to
// its connection's idle timeout.
func TestHeldRequestIgnoresIdleTimeout(t *testing.T) {
	idle := 300 * time.Millisecond
	p := startWithConfig(t, Config{IdleTimeout: idle, Hold: testTimeout}, untimedTable())
	c := dialProxy(t, p)
	c.send("POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 5\r\n\r\n")
	testutil.WaitFor(t, "the request is held", func() bool { return p.clients.now.Load() > 0 })
	awaitSweep(t, p.Proxy, 2*idle) // past the timeout that must not apply
	p.SetTable(untimedTable(startBackend(t, 1, func(w http.ResponseWriter, r *http.Request) { io.Copy(w, r.Body) })))
	c.send("hello")
	if header := c.readHeader(); !strings.HasPrefix(header, "HTTP/1.1 200 OK\r\n") {
		t.Errorf("unexpected response header %q", header)
	}
	c.expect("hello")
}

// TestSlowReaderDoesNotBreakUpstreamConnection uses a client that half-closes and reads its
// responses late. The pooled upstream connection must still serve the next request.
func TestSlowReaderDoesNotBreakUpstreamConnection(t *testing.T) {
	testutil.SlowTier(t)
	t.Parallel()
	const responses = 1500
	body := string(randomBytes(10_000))
	var served atomic.Int64
	goneAfter := 3 * time.Second // the row must always respond faster than this, even on a busy machine
	row := startBackend(t, 1, func(w http.ResponseWriter, _ *http.Request) {
		served.Add(1)
		io.WriteString(w, body)
	})
	p := startWithConfig(t, Config{HalfCloseTimeout: goneAfter}, withKeepAlive(untimedTable(row)))
	c := dialProxy(t, p)
	c.SetReadBuffer(64 << 10)
	c.send(strings.Repeat(getRequest, responses))
	c.CloseWrite()
	testutil.WaitFor(t, "the pipeline stalls", func() bool { // the client's buffers are full
		before := served.Load()
		awaitSweep(t, p.Proxy, goneAfter+3*maxProbeInterval/2)
		return before > 0 && served.Load() == before
	})
	if n, err := io.Copy(io.Discard, c.in); err != nil || n < responses*10_000 {
		t.Errorf("received %d bytes, %v, want all responses", n, err)
	}
	for range 20 {
		if resp, _ := doRequest(t, "POST", p.url+"/", "x"); resp.StatusCode != 200 {
			t.Errorf("later request: status = %s, want 200", resp.Status)
		}
	}
	if p.suspected.count() > 0 {
		t.Errorf("suspected = %v, want none", p.suspected.rows)
	}
}

// TestTunnelSurvivesHalfClose checks that a client that half-closes an upgraded connection still
// receives data, however late.
func TestTunnelSurvivesHalfClose(t *testing.T) {
	t.Parallel()
	goneAfter := 100 * time.Millisecond
	reply, release := context.WithCancel(t.Context())
	defer release()
	row := scriptedRow(t, 1, func(c *scriptedConn) {
		if c.readHeader() == "" {
			return
		}
		c.send("HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
		if b, err := io.ReadAll(c.in); err != nil || string(b) != "bye" {
			t.Errorf("the row received %q, %v, want bye", b, err)
		}
		<-reply.Done()
		c.send("and bye")
	})
	p := startWithConfig(t, Config{HalfCloseTimeout: goneAfter}, untimedTable(row))
	c := dialProxy(t, p)
	c.send("GET / HTTP/1.1\r\nHost: h\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
	if header := c.readHeader(); !strings.HasPrefix(header, "HTTP/1.1 101 ") {
		t.Fatalf("unexpected response header %q", header)
	}
	c.send("bye")
	c.CloseWrite()
	awaitSweep(t, p.Proxy, goneAfter+2*maxProbeInterval)
	release()
	if b, err := io.ReadAll(c.in); err != nil || string(b) != "and bye" {
		t.Errorf("the client received %q, %v, want the row's reply", b, err)
	}
}

// TestByteByByteHeaderAllocatesNothing checks that a long header whose end arrives one byte at a
// time does not cost a buffer per byte.
func TestByteByByteHeaderAllocatesNothing(t *testing.T) {
	const slow = 3000
	p := startProxy(t, "n1", &turnCounter{}, actsTable(1, startBackend(t, 1, nil)))
	c := dialProxy(t, p)
	c.send("GET / HTTP/1.1\r\nHost: h\r\nX: " + strings.Repeat("y", 40<<10))
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for range slow {
		c.send("z")
		runtime.Gosched()
	}
	c.send("\r\n\r\n")
	if header := c.readHeader(); !strings.HasPrefix(header, "HTTP/1.1 200 OK\r\n") {
		t.Fatalf("unexpected response header %q", header)
	}
	runtime.ReadMemStats(&after)
	testutil.WithoutRace(t) // with it, sync.Pool drops a quarter of what is put into it
	if spent := after.TotalAlloc - before.TotalAlloc; spent > slow<<10 {
		t.Errorf("allocated %d bytes for %d bytes of input", spent, slow)
	}
}

// TestDescriptorShortageIsNotBlamedOnRow checks that the row is neither ejected nor reported, and
// that the client is told to retry.
func TestDescriptorShortageIsNotBlamedOnRow(t *testing.T) {
	suspects := &suspectRecorder{}
	p := New(Config{Node: "n1"}, nodeTurns{&turnCounter{}, "n1"}, suspects)
	var exhausted atomic.Bool
	exhausted.Store(true)
	p.cfg.Dial = dialWithControl(func(context.Context, string, syscall.RawConn) error {
		if exhausted.Load() {
			return fmt.Errorf("socket: %w", syscall.EMFILE)
		}
		return nil
	})
	p.SetTable(actsTable(1, startBackend(t, 1, nil)))
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- p.Run(ctx, l) }()
	defer func() {
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	}()
	url := "http://" + l.Addr().String()
	if resp, body := doRequest(t, "GET", url, ""); resp.StatusCode != 503 || resp.Header.Get("Retry-After") == "" ||
		!strings.Contains(body, "this node is out of resources") {
		t.Errorf("unexpected response %s %s", resp.Status, body)
	}
	if suspects.count() > 0 || p.metrics.ejections.Load() > 0 {
		t.Errorf("suspected = %v, want none", suspects.rows)
	}
	exhausted.Store(false)
	if resp, _ := doRequest(t, "GET", url, ""); resp.StatusCode != 200 {
		t.Errorf("unexpected status %s", resp.Status)
	}
}

func TestDialAbortedByDrainIsNotBlamedOnRow(t *testing.T) {
	suspects := &suspectRecorder{}
	p := New(Config{Node: "n1", DrainTimeout: 100 * time.Millisecond, DialTimeout: testTimeout}, nodeTurns{&turnCounter{}, "n1"}, suspects)
	dials := make(chan struct{}, 8)
	p.dialer.ControlContext = func(ctx context.Context, _, _ string, _ syscall.RawConn) error {
		dials <- struct{}{}
		<-ctx.Done()
		return ctx.Err()
	}
	p.SetTable(actsTable(1, startBackend(t, 1, nil), startBackend(t, 2, nil)))
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- p.Run(ctx, l) }()
	c, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	io.WriteString(c, getRequest)
	await(t, dials, "the dial")
	cancel()
	if err := await(t, ended, "Run to return"); err != nil {
		t.Error(err)
	}
	if suspects.count() > 0 || len(dials) > 0 {
		t.Errorf("suspected %v with %d further dials, want none", suspects.rows, len(dials))
	}
}

// TestLimitsAreCounted covers the limits that have no status code of their own.
func TestLimitsAreCounted(t *testing.T) {
	half := func(c *scriptedConn) {
		if c.readHeader() != "" {
			c.send("HTTP/1.1 200 OK\r\nContent-Length: 10\r\n\r\nhalf")
			io.Copy(io.Discard, c.in)
		}
	}
	silent := func(c *scriptedConn) { io.Copy(io.Discard, c.in) }
	for name, c := range map[string]struct {
		cfg   Config
		rows  func(*testing.T) []Row
		sent  string
		close bool
		got   string // expected prefix of the response
	}{
		"hold":       {cfg: Config{Hold: 50 * time.Millisecond}, sent: followUpRequest, got: "HTTP/1.1 503 "},
		"fields":     {cfg: Config{MaxHeaderFields: 8}, sent: "GET / HTTP/1.1\r\nHost: h\r\n" + strings.Repeat("X: y\r\n", 9) + "\r\n", got: "HTTP/1.1 431 "},
		"quiet_time": {cfg: Config{ResponseIdleTimeout: 200 * time.Millisecond}, rows: func(t *testing.T) []Row { return []Row{scriptedRow(t, 1, half)} }, sent: getRequest, got: "HTTP/1.1 200 "},
		"dial_time": {cfg: Config{
			DialTimeout: 100 * time.Millisecond, Hold: time.Nanosecond, // so that it dials only once
		}, rows: func(t *testing.T) []Row { return []Row{unreachableRow(t)} }, sent: followUpRequest, got: "HTTP/1.1 502 "},
		"gone_time": {cfg: Config{HalfCloseTimeout: 200 * time.Millisecond}, rows: func(t *testing.T) []Row { return []Row{scriptedRow(t, 1, silent)} }, sent: getRequest, close: true},
	} {
		t.Run(name, func(t *testing.T) {
			registry := prometheus.NewRegistry()
			c.cfg.Registry = registry
			var rows []Row
			if c.rows != nil {
				rows = c.rows(t)
			}
			p := startWithConfig(t, c.cfg, untimedTable(rows...))
			client := dialProxy(t, p)
			client.send(c.sent)
			if c.close {
				client.CloseWrite()
			}
			if got, err := io.ReadAll(client.in); err != nil && !strings.Contains(err.Error(), "reset") ||
				!strings.HasPrefix(string(got), c.got) {
				t.Errorf("unexpected data %q, %v", got, err)
			}
			awaitMetrics(t, registry, fmt.Sprintf(`orch_proxy_limits_total{limit=%q} 1`, name))
		})
	}
}

// unreachableRow returns a row whose connection attempts hang, because its accept queue is full.
func unreachableRow(t *testing.T) Row {
	t.Helper()
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { unix.Close(fd) })
	if err := errors.Join(unix.Bind(fd, &unix.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}), unix.Listen(fd, 0)); err != nil {
		t.Fatal(err)
	}
	at, err := unix.Getsockname(fd)
	if err != nil {
		t.Fatal(err)
	}
	row := Row{Number: 1, Generation: 1, Addr: fmt.Sprintf("127.0.0.1:%d", at.(*unix.SockaddrInet4).Port), Direct: true}
	c, err := net.Dial("tcp", row.Addr) // fills the queue
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return row
}
