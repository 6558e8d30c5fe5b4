package proxy

import (
	"bufio"
	"bytes"
	"context"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"orch/proxy/http2"
	"orch/scripts/testkit/testutil"
)

// These tests check on real connections that each request path feeds the queue of row_queue_test.go.

// limitedSite is a proxy in front of one row, with a MaxInFlight of 1.
type limitedSite struct {
	*optionClient
	table    Table
	received chan string   // the paths that have reached the row
	respond  chan struct{} // each value lets the row respond to one request
}

func startLimitedSite(t *testing.T, pp protocolPair, cfg Config) *limitedSite {
	s := &limitedSite{received: make(chan string, 100), respond: make(chan struct{}, 100)}
	row := pp.startRow(t, 1, func(w http.ResponseWriter, r *http.Request) {
		s.received <- r.URL.Path
		if r.URL.Path == "/download" {
			http.NewResponseController(w).Flush()
		}

		select {
		case <-s.respond:
		case <-t.Context().Done():
		}
	})

	s.table = untimedTable(row)
	s.table.Services[0].MaxInFlight = 1
	s.optionClient = pp.start(t, cfg, s.table)
	return s
}

func (s *limitedSite) change(edit func(*Service)) {
	changed := s.table.Services[0]
	edit(&changed)
	s.table = Table{Services: []Service{changed}}
	s.proxy.SetTable(s.table)
}

// request returns the status that the client will get, or 0 if it leaves.
func (s *limitedSite) request(ctx context.Context, t *testing.T, method, path string) <-chan int {
	req, err := http.NewRequestWithContext(ctx, method, s.url+path, nil)
	if err != nil {
		t.Fatal(err)
	}

	status := make(chan int, 1)
	go func() {
		resp, err := s.transport.RoundTrip(req)
		if err != nil {
			status <- 0
			return
		}
		defer resp.Body.Close()

		io.Copy(io.Discard, resp.Body)
		status <- resp.StatusCode
	}()
	return status
}

// pass sends a request that must reach the row.
func (s *limitedSite) pass(t *testing.T, method, path string) {
	t.Helper()
	s.request(t.Context(), t, method, path)
	s.wantReceived(t, path)
}

// enqueue sends a request that must wait.
func (s *limitedSite) enqueue(ctx context.Context, t *testing.T, method, path string) <-chan int {
	t.Helper()
	before := s.proxy.Queued("acts")
	status := s.request(ctx, t, method, path)
	s.awaitQueued(t, before+1)
	return status
}

func (s *limitedSite) awaitQueued(t *testing.T, n int) {
	t.Helper()
	testutil.WaitFor(t, "the queue has its length", func() bool { return s.proxy.Queued("acts") == n })
}

func (s *limitedSite) wantReceived(t *testing.T, want string) {
	t.Helper()
	if got := await(t, s.received, "a request at the row"); got != want {
		t.Fatalf("the row received %s, want %s", got, want)
	}
}

func (s *limitedSite) isNewestFirst() bool {
	q := s.proxy.routing.Load().services["acts"].queue
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.gaveUpAfter >= minGiveUpTime
}

func TestLimitedRequestsWaitInOrderBeyondHold(t *testing.T) {
	forEachProtocolPair(t, func(t *testing.T, pp protocolPair) {
		s := startLimitedSite(t, pp, Config{Hold: time.Millisecond})

		s.pass(t, "GET", "/first")
		second := s.enqueue(t.Context(), t, "POST", "/second")
		third := s.enqueue(t.Context(), t, "GET", "/third")
		s.respond <- struct{}{}
		s.wantReceived(t, "/second")

		// Only one request waits by now, because a sweep ends just when a waiter polls, which can pass another.
		awaitSweep(t, s.proxy.Proxy, time.Millisecond)
		s.respond <- struct{}{}
		s.wantReceived(t, "/third")
		s.respond <- struct{}{}

		for _, status := range []<-chan int{second, third} {
			if got := await(t, status, "the response"); got != http.StatusOK {
				t.Errorf("status = %d, want 200", got)
			}
		}
		testutil.WaitFor(t, "nothing is counted", func() bool { return s.firstRow().state.Load() == 0 })
	})
}

func TestFilesAndDownloadsDoNotCountForTheLimit(t *testing.T) {
	forEachProtocolPair(t, func(t *testing.T, pp protocolPair) {
		s := startLimitedSite(t, pp, Config{})

		s.pass(t, "GET", "/download")
		s.pass(t, "GET", "/download")
		s.pass(t, "GET", "/before.js")
		s.pass(t, "GET", "/page")
		s.pass(t, "GET", "/style.CSS")
		s.pass(t, "HEAD", "/photo.jpg")
		s.enqueue(t.Context(), t, "POST", "/photo.jpg")

		if loads := s.proxy.InFlight(); len(loads) != 1 || loads[0].InFlight != 6 {
			t.Errorf("in flight = %+v, want a drain to wait for 6 requests", loads)
		}
	})
}

// Over HTTP/2, the uploads that wait share a connection with the upload that they wait for.
func TestWaitingUploadsDoNotBlockTheirConnection(t *testing.T) {
	forEachProtocolPair(t, func(t *testing.T, pp protocolPair) {
		const uploads, size = 6, 2 * http2.MaxUploadWindow

		release := make(chan struct{})
		table := untimedTable(pp.startRow(t, 1, func(_ http.ResponseWriter, r *http.Request) {
			<-release
			io.Copy(io.Discard, r.Body)
		}))
		table.Services[0].MaxInFlight = 1
		table.Services[0].MaxBody = size
		c := pp.start(t, Config{}, table)
		c.get(t, alivePath) // opens the connection

		for range uploads {
			c.sendInBackground(t, "/upload", bytes.NewReader(make([]byte, size)))
		}
		testutil.WaitFor(t, "all but one wait", func() bool { return c.proxy.Queued("acts") == uploads-1 })
		close(release)

		testutil.WaitFor(t, "all are served", func() bool {
			return c.firstRow().stats.codes[http.StatusOK-100].Load() == uploads
		})
	})
}

func TestCallsByNameShareTheLimit(t *testing.T) {
	s := startLimitedSite(t, protocolPair{}, Config{})
	s.pass(t, "GET", "/outside")

	s.url = "http://" + addServiceListener(t, s.proxy, "acts")
	s.enqueue(t.Context(), t, "GET", "/inside")

	s.respond <- struct{}{}
	s.wantReceived(t, "/inside")
}

func TestChangedLimitAppliesToWaitingRequests(t *testing.T) {
	for _, limit := range []int{2, 0} {
		s := startLimitedSite(t, protocolPair{}, Config{})
		s.pass(t, "GET", "/first")
		s.enqueue(t.Context(), t, "GET", "/second")

		s.change(func(sv *Service) { sv.MaxInFlight = limit })
		s.wantReceived(t, "/second")

		s.respond <- struct{}{}
		s.respond <- struct{}{}
		testutil.WaitFor(t, "nothing is counted", func() bool { return s.firstRow().state.Load() == 0 })
	}
}

func TestLimitedRequestWaitsUntilTheTimeout(t *testing.T) {
	forEachProtocolPair(t, func(t *testing.T, pp protocolPair) {
		const timeout = 200 * time.Millisecond
		s := startLimitedSite(t, pp, Config{Hold: time.Millisecond})
		s.pass(t, "GET", "/first")
		s.change(func(sv *Service) { sv.Timeout = timeout })

		began := time.Now()
		resp, _ := s.get(t, "/second")

		if took := time.Since(began); resp.StatusCode != http.StatusServiceUnavailable || took < timeout {
			t.Errorf("status = %d after %v, want 503 after at least %v", resp.StatusCode, took, timeout)
		}
	})
}

func TestClientThatGivesUpChangesTheOrder(t *testing.T) {
	forEachProtocolPair(t, func(t *testing.T, pp protocolPair) {

		t.Run("in the queue", func(t *testing.T) {
			t.Parallel()
			s := startLimitedSite(t, pp, Config{Hold: time.Millisecond})
			s.pass(t, "GET", "/first")

			ctx, giveUp := context.WithCancel(t.Context())
			s.enqueue(ctx, t, "GET", "/second")
			awaitSweep(t, s.proxy.Proxy, minGiveUpTime)
			giveUp()

			s.awaitQueued(t, 0)
			if !s.isNewestFirst() {
				t.Error("the queue keeps its order")
			}
		})

		t.Run("in the container", func(t *testing.T) {
			t.Parallel()
			s := startLimitedSite(t, pp, Config{})

			ctx, giveUp := context.WithCancel(t.Context())
			s.request(ctx, t, "GET", "/first")
			s.wantReceived(t, "/first")
			s.enqueue(t.Context(), t, "GET", "/second")
			awaitSweep(t, s.proxy.Proxy, minGiveUpTime)
			giveUp()

			testutil.WaitFor(t, "the proxy sees it", func() bool { return s.isNewestFirst() || s.hasClosedClient() })
			s.respond <- struct{}{}
			testutil.WaitFor(t, "the newest goes first", s.isNewestFirst)
		})
	})
}

func (s *limitedSite) hasClosedClient() (found bool) {
	s.proxy.clients.each(func(c *clientConn) { found = found || c.closedAt.Load() != 0 })
	return found
}

func TestHalfClosedClientKeepsItsPlaceOnlyForHold(t *testing.T) {
	for hold, want := range map[time.Duration]int{time.Hour: http.StatusOK, 1: http.StatusServiceUnavailable} {
		s := startLimitedSite(t, protocolPair{}, Config{Hold: hold})
		s.pass(t, "GET", "/first")

		conn, err := net.Dial("tcp", strings.TrimPrefix(s.url, "http://"))
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		conn.SetDeadline(time.Now().Add(testTimeout))

		io.WriteString(conn, "GET /second HTTP/1.1\r\nHost: h\r\n\r\n")
		s.awaitQueued(t, 1)
		conn.(*net.TCPConn).CloseWrite()
		s.respond <- struct{}{}
		s.respond <- struct{}{}

		if resp, err := http.ReadResponse(bufio.NewReader(conn), nil); err != nil || resp.StatusCode != want {
			t.Errorf("with a hold of %v: response = %+v, %v, want %d", hold, resp, err, want)
		}
	}
}

func TestPlainTCPHasNoLimit(t *testing.T) {
	table := untimedTable(tcpEchoRow(t, 1))
	table.Services[0].TCP = true
	table.Services[0].MaxInFlight = 1
	addr := addServiceListener(t, startWithConfig(t, Config{}, table), "acts")

	for range 2 {
		conn, err := net.Dial("tcp", addr)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		conn.SetDeadline(time.Now().Add(testTimeout))

		if greeting, err := bufio.NewReader(conn).ReadString('\n'); greeting != "row 1\n" {
			t.Fatalf("greeting = %q, %v, want that of the row", greeting, err)
		}
	}
}
