package proxy

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"orch/proxy/turns"
	"orch/scripts/testkit/testutil"
)

func withExpected(table Table) Table {
	table.Services[0].Expected = true
	return table
}

func withUnchecked(table Table) Table {
	table.Services[0].Unchecked = true
	return table
}

func awaitPlannedWaiters(t *testing.T, p *testProxy, service string, n int64) {
	t.Helper()
	testutil.WaitFor(t, fmt.Sprint(n, " wait for ", service), func() bool { return p.routing.Load().services[service].queue.planned.Load() == n })
}

func TestPlannedHoldFollowsTheTable(t *testing.T) {
	row := Row{Number: 1, Generation: 2, Addr: "127.0.0.1:1"}
	none, expected, serving := actsTable(1), withExpected(actsTable(1)), actsTable(1, row) // with a timeout of 2 s
	for name, c := range map[string]struct {
		first, then Table
		at, took    time.Duration
		want        error
	}{
		"not expected":           {none, none, time.Second, 2 * time.Second, errNoUpstream},
		"container arrives":      {expected, serving, 50 * time.Second, 50 * time.Second, nil},
		"container never does":   {expected, expected, time.Second, time.Minute, errPlannedHold},
		"expected while waiting": {none, expected, time.Second, 61 * time.Second, errPlannedHold},
		"no longer expected":     {expected, none, 10 * time.Second, 12 * time.Second, errNoUpstream},
		"service is removed":     {expected, Table{}, 10 * time.Second, 12 * time.Second, errNoUpstream},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := New(Config{}, nodeTurns{&turnCounter{}, "n1"}, &suspectRecorder{})
				c.then.Services = append([]Service(nil), c.then.Services...)
				for i := range c.then.Services {
					c.then.Services[i].Mode = string(turns.Local)
				}
				p.SetTable(c.first)
				time.AfterFunc(c.at, func() { p.SetTable(c.then) })
				var rs requestState
				if err := rs.begin(p, "", "GET", "", "/", time.Now(), nil); err != nil {
					t.Fatal(err)
				}
				err := rs.claimUpstream(t.Context())
				if took := time.Since(rs.start); err != c.want || took.Truncate(time.Second) != c.took {
					t.Errorf("got %v after %s, want %v after %s", err, took, c.want, c.took)
				}
				if err == nil && rs.responseTimeout() != 2*time.Second {
					t.Errorf("the container has %s to respond, want the whole timeout", rs.responseTimeout())
				}
				if n := rs.service.queue.planned.Load(); n != 0 {
					t.Errorf("%d places are still taken", n)
				}
			})
		})
	}
}

// The container has one slot, so the last request waits far longer than Hold for the others.
func TestWaitingRequestsAreServedWithTheirBodies(t *testing.T) {
	forEachPlainPair(t, func(t *testing.T, pp protocolPair) {
		const waiters = 8
		table := withExpected(untimedTable())
		p := startWithConfig(t, Config{Hold: time.Millisecond, MaxInFlight: 1, MaxQueue: waiters}, table)
		results := make(chan error, waiters)
		for i := range waiters {
			body := strings.Repeat(fmt.Sprint(i), 1+i/2*40_000)
			go func() {
				resp, err := pp.client(t).Post(p.url, "text/plain", strings.NewReader(body))
				if err == nil {
					defer resp.Body.Close()
					if got, _ := io.ReadAll(resp.Body); string(got) != body {
						err = fmt.Errorf("request %d: %s with %d bytes, want its own %d", i, resp.Status, len(got), len(body))
					}
				}
				results <- err
			}()
		}
		awaitPlannedWaiters(t, p, "acts", waiters)
		resp, body := pp.do(t, "GET", p.url, "")
		if resp.StatusCode != 503 || resp.Header.Get("Retry-After") == "" || !strings.Contains(body, "queue is full") {
			t.Errorf("beyond the queue: %s %s, want 503 with Retry-After", resp.Status, body)
		}
		if loads := p.InFlight(); len(loads) > 0 {
			t.Errorf("in flight = %+v, want nothing for a drain to wait for", loads)
		}
		p.SetTable(untimedTable(pp.startRow(t, 1, func(w http.ResponseWriter, r *http.Request) {
			body, _ := io.ReadAll(r.Body)
			time.Sleep(5 * time.Millisecond)
			w.Write(body)
		})))
		for range waiters {
			if err := await(t, results, "a response"); err != nil {
				t.Error(err)
			}
		}
	})
}

func TestDisconnectedClientFreesItsPlace(t *testing.T) {
	for name, table := range map[string]Table{"acts": untimedTable(), "db": tcpTable(1)} {
		p := startWithConfig(t, Config{Hold: time.Millisecond, HalfCloseTimeout: time.Millisecond, PlannedHold: time.Hour}, withExpected(table))
		conn, err := net.Dial("tcp", addListener(t, p, "127.0.0.1:0", func(l net.Listener) net.Listener { return ServiceListener{l, name} }))
		if err != nil {
			t.Fatal(err)
		}
		fmt.Fprint(conn, "GET / HTTP/1.1\r\nHost: x\r\n\r\n")
		awaitPlannedWaiters(t, p, name, 1)
		conn.Close()
		awaitPlannedWaiters(t, p, name, 0)
	}
}

func TestConnectionsWaitForAnExpectedContainer(t *testing.T) {
	row, replicaIP := tcpEchoRow(t, 1), netip.MustParseAddr(insideNetwork+".11")
	port := int(netip.MustParseAddrPort(row.Addr).Port())
	paused, serving := withExpected(targetTable(1, 5432)), targetTable(2, 5432, localTarget("n1"))
	paused.Services[0].Replicas = []Replica{{Target: Target{Number: 1}, DiscoveryAddr: replicaIP, Expected: true}}
	serving.Services[0].Replicas, serving.Services[0].Rows = []Replica{{Target: localTarget("n1"), DiscoveryAddr: replicaIP}}, []Row{row}
	p := startWithConfig(t, Config{Hold: time.Millisecond}, paused)
	byName := func(l net.Listener) net.Listener { return l }
	var conns []net.Conn
	for _, addr := range []string{
		addListener(t, p, "127.0.0.1:0", func(l net.Listener) net.Listener { return ServiceListener{l, "db"} }),
		addPortListener(t, p, port),
		addListener(t, p, netip.AddrPortFrom(insideIP, uint16(port)).String(), byName),
		addListener(t, p, netip.AddrPortFrom(replicaIP, uint16(port)).String(), byName),
	} {
		conn, err := net.Dial("tcp", addr)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		fmt.Fprintln(conn, "sent early")
		conns = append(conns, conn)
	}
	prepared := make(chan bool, 1)
	go func() {
		prepared <- p.Prepare(t.Context(), netip.MustParseAddrPort("127.0.0.1:1"), netip.AddrPortFrom(insideIP, uint16(port)))
	}()
	awaitPlannedWaiters(t, p, "db", 5)
	p.SetTable(serving)
	for _, conn := range conns {
		conn.SetDeadline(time.Now().Add(testTimeout))
		conn.(*net.TCPConn).CloseWrite()
		if got, err := io.ReadAll(bufio.NewReader(conn)); string(got) != "row 1\nsent early\nbye" {
			t.Errorf("%s: got %q, %v", conn.RemoteAddr(), got, err)
		}
	}
	if !await(t, prepared, "the verdict on the SYN") {
		t.Error("the SYN was refused")
	}
	testutil.WaitFor(t, "no connection is kept for a SYN that has waited", func() bool { return len(p.InFlight()) == 0 })
}

func TestHandshakeWithAnHTTPServiceSucceedsOnlyIfItIsExpected(t *testing.T) {
	for _, expected := range []bool{false, true} {
		table := untimedTable()
		table.Services[0].DiscoveryAddr, table.Services[0].Port, table.Services[0].Expected = insideIP, 8000, expected
		p := startWithConfig(t, Config{Hold: time.Millisecond}, table)
		if got := p.Prepare(t.Context(), netip.MustParseAddrPort("127.0.0.1:1"), netip.AddrPortFrom(insideIP, 8000)); got != expected {
			t.Errorf("expected = %t: accepted = %t", expected, got)
		}
	}
}

// A container without a health check is in rotation before it listens, and any container's listen
// backlog can overflow.
func TestNewContainerIsDialedAgain(t *testing.T) {
	forEachPlainPair(t, func(t *testing.T, pp protocolPair) {
		for _, c := range []struct {
			failure   error
			unchecked bool
			want      int
		}{{syscall.ECONNREFUSED, true, 200}, {os.ErrDeadlineExceeded, false, 200}, {syscall.ECONNREFUSED, false, 502}} {
			var dials atomic.Int32
			p := startWithConfig(t, Config{Hold: time.Millisecond, Dial: func(ctx context.Context, d net.Dialer, network, addr string) (net.Conn, error) {
				if dials.Add(1) <= 2 {
					return nil, &net.OpError{Op: "dial", Err: c.failure}
				}
				return d.DialContext(ctx, network, addr)
			}}, withExpected(untimedTable()))
			codes := make(chan int, 1)
			go func() {
				resp, _ := pp.do(t, "POST", p.url, "note")
				codes <- resp.StatusCode
			}()
			awaitPlannedWaiters(t, p, "acts", 1)
			table := untimedTable(pp.startRow(t, 1, nil))
			table.Services[0].Unchecked = c.unchecked
			p.SetTable(table)
			if code := await(t, codes, "the response"); code != c.want || (p.suspected.count() == 0) != (c.want == 200) {
				t.Errorf("%+v: status = %d with %d suspects", c, code, p.suspected.count())
			}
		}
	})
}

// closingListener closes its first connections at once, as Docker's proxy does until the container listens.
type closingListener struct {
	net.Listener
	left atomic.Int64
}

func (l *closingListener) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		if err != nil || l.left.Add(-1) < 0 {
			return conn, err
		}
		conn.Close()
	}
}

func TestRequestWaitsUntilThePortBehindDockersProxyIsOpen(t *testing.T) {
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { io.Copy(w, r.Body) }))
	listener := &closingListener{Listener: server.Listener}
	listener.left.Store(2)
	server.Listener = listener
	server.Start()
	defer server.Close()
	p := startWithConfig(t, Config{}, withExpected(untimedTable()))
	p.SetTable(withUnchecked(untimedTable(Row{Number: 1, Generation: 1, Addr: listener.Addr().String()})))
	if resp, body := doRequest(t, "POST", p.url, "note"); resp.StatusCode != http.StatusOK || body != "note" || p.suspected.count() != 0 {
		t.Errorf("status = %d, body = %q, %d suspects; want 200, the request's body, and none", resp.StatusCode, body, p.suspected.count())
	}
}

func TestClosedPortWaitsOnlyAfterAPause(t *testing.T) {
	running := withUnchecked(targetTable(1, 5432, localTarget("n1")))
	running.Services[0].Rows = []Row{tcpEchoRow(t, 1)}
	p := startWithConfig(t, Config{PlannedHold: time.Hour}, running)
	addr := addPortListener(t, p, 1)
	expectReset(t, addr)
	p.SetTable(withExpected(targetTable(2, 5432)))
	p.SetTable(running)
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	awaitPlannedWaiters(t, p, "db", 1)
	conn.(*net.TCPConn).SetLinger(0)
	conn.Close()
	awaitPlannedWaiters(t, p, "db", 0)
}

func TestWaitersLeaveHalfOfTheConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := New(Config{MaxConns: 4}, nodeTurns{&turnCounter{}, "n1"}, &suspectRecorder{})
		p.SetTable(withExpected(actsTable(1)))
		results := make(chan error)
		for range 3 {
			go func() {
				var rs requestState
				rs.begin(p, "", "GET", "", "/", time.Now(), nil)
				results <- rs.claimUpstream(t.Context())
			}()
		}
		for _, want := range []error{errPlannedQueueFull, errPlannedHold, errPlannedHold} {
			if err := <-results; err != want {
				t.Errorf("got %v, want %v", err, want)
			}
		}
		if n := p.plannedWaiters.Load(); n != 0 {
			t.Errorf("%d places are still taken", n)
		}
	})
}

func TestFewSYNsAreHeldForAPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := New(Config{}, nodeTurns{&turnCounter{}, "n1"}, &suspectRecorder{})
		p.SetTable(withExpected(targetTable(1, 5432)))
		verdicts := make(chan bool)
		for range maxHeldSYNs + 1 {
			go func() {
				verdicts <- p.Prepare(t.Context(), netip.MustParseAddrPort("127.0.0.1:1"), netip.AddrPortFrom(insideIP, 5433))
			}()
		}
		for i := range maxHeldSYNs + 1 { // the others are refused when the container never comes
			if accepted := <-verdicts; accepted != (i == 0) {
				t.Errorf("verdict %d: accepted = %t, want only the one beyond the limit to be", i, accepted)
			}
		}
	})
}

func TestConnectionsStopWaitingForAServiceThatStaysDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := New(Config{}, nodeTurns{&turnCounter{}, "n1"}, &suspectRecorder{})
		setRows := func(rows ...Row) {
			table := actsTable(1, rows...)
			table.Services[0].TCP = true
			table.Services[0].Port = 5432
			p.SetTable(table)
		}
		byName := destination{service: "acts", inside: netip.MustParseAddrPort("127.0.0.2:5432")}
		wantWait := func(when string, want time.Duration) {
			began := time.Now()
			rs := requestState{proxy: p}
			if _, err := rs.connectTarget(t.Context(), byName); err == nil || time.Since(began) != want {
				t.Errorf("%s: got %v after %s, want no container after %s", when, err, time.Since(began), want)
			}
		}

		for range 2 {
			setRows()
			wantWait("before its first start", p.cfg.Hold)
		}

		for range 2 {
			setRows(Row{Number: 1, Generation: 1, Addr: "127.0.0.1:1"})
			setRows()
			wantWait("just after a crash", p.cfg.Hold)
			setRows()
			wantWait("later", 0)
		}
	})
}
