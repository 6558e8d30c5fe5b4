package proxy

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"orch/scripts/testkit/testutil"
)

func TestWorkerPoolServesConcurrentlyAndKeepsFewIdle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var started atomic.Int32
		done := make(chan struct{})
		pool := newWorkerPool(func(net.Conn) { started.Add(1); <-done })
		defer pool.close()
		defer close(done)
		want := func(served, idle int32) {
			t.Helper()
			synctest.Wait()
			if started.Load() != served || pool.idle.Load() != idle {
				t.Fatalf("%d served and %d idle, want %d and %d", started.Load(), pool.idle.Load(), served, idle)
			}
		}
		const many = 3 * maxIdleWorkers
		for range many {
			pool.dispatch(new(net.TCPConn))
		}
		want(many, 0)
		for range many {
			done <- struct{}{}
			synctest.Wait()
		}
		want(many, maxIdleWorkers)
		pool.dispatch(new(net.TCPConn))
		want(many+1, maxIdleWorkers-1)
		time.Sleep(workerLifetime)
		want(many+1, 0)
	})
}

// addServiceListener adds a listener for a service and returns its address.
func addServiceListener(t *testing.T, p *testProxy, service string) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	if err := p.AddListener(t.Context(), ServiceListener{l, service}); err != nil {
		t.Fatal(err)
	}
	return l.Addr().String()
}

// TestServiceListenerServesOneService checks that the path is ignored, and that a service without
// routes is not reachable on the public port.
func TestServiceListenerServesOneService(t *testing.T) {
	seen := make(chan string, 9)
	table := actsTable(1, startBackends(t, 2)...)
	table.Services[0].HealthPath = ""
	table.Services = append(table.Services, Service{Name: "users", Mode: "leased", StripPrefix: true, Rows: []Row{startBackend(t, 7, func(w http.ResponseWriter, r *http.Request) {
		seen <- r.Host + r.URL.Path
		fmt.Fprint(w, "users")
	})}})
	p := startProxy(t, "n1", &turnCounter{}, table)
	url := "http://" + addServiceListener(t, p, "users")
	for _, path := range []string{"/", alivePath, "/acts"} {
		if _, body := doRequest(t, "GET", url+path, ""); body != "users" || <-seen != url[7:]+path {
			t.Errorf("%s: body = %q, want users", path, body)
		}
	}
	if resp, _ := doRequest(t, "GET", url+"/api/v1/_crash", ""); resp.StatusCode != http.StatusForbidden {
		t.Errorf("internal path: status = %d, want 403", resp.StatusCode)
	}
	if _, body := doRequest(t, "GET", p.url+"/", ""); body != "1" && body != "2" {
		t.Errorf("public port: body = %q, want a row of acts", body)
	}
	table.Index, table.Services = 2, table.Services[:1]
	p.SetTable(table)
	if resp, _ := doRequest(t, "GET", url+"/", ""); resp.StatusCode != http.StatusNotFound {
		t.Errorf("after the service was removed: status = %d, want 404", resp.StatusCode)
	}
}

// tcpEchoRow returns a row that sends a greeting, echoes its input, and sends "bye" after the
// client half-closes.
func tcpEchoRow(t *testing.T, number int) Row {
	t.Helper()
	addr := testutil.Serve(t, func(conn *net.TCPConn) {
		fmt.Fprintln(conn, "row", number)
		io.Copy(conn, conn)
		fmt.Fprint(conn, "bye")
	})
	return Row{Number: number, Generation: 1, Node: "n1", Addr: addr, Direct: true}
}

func tcpTable(index uint64, rows ...Row) Table {
	return Table{Index: index, Services: []Service{{Name: "db", Mode: "leased", TCP: true, Rows: rows}}}
}

// dialTCPService connects and reads the greeting that names the row.
func dialTCPService(t *testing.T, addr string) (*net.TCPConn, *bufio.Reader, string) {
	t.Helper()
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	conn.SetDeadline(time.Now().Add(10 * time.Second))
	r := bufio.NewReader(conn)
	line, err := r.ReadString('\n')
	if err != nil {
		t.Fatalf("read greeting: %v", err)
	}
	return conn.(*net.TCPConn), r, line
}

// TestTCPConnectionsAreBalanced checks that connections skip a row that is down, and that
// half-close works.
func TestTCPConnectionsAreBalanced(t *testing.T) {
	dead := Row{Number: 2, Generation: 1, Node: "n1", Addr: testutil.ReserveAddr(), Direct: true}
	p := startProxy(t, "n1", &turnCounter{}, tcpTable(1, tcpEchoRow(t, 1), dead, tcpEchoRow(t, 3)))
	addr := addServiceListener(t, p, "db")
	got := map[string]int{}
	for range 6 {
		conn, r, row := dialTCPService(t, addr)
		got[row]++
		fmt.Fprint(conn, "hello\n")
		if line, err := r.ReadString('\n'); line != "hello\n" {
			t.Fatalf("unexpected data %q, %v", line, err)
		}
		conn.CloseWrite()
		if rest, err := io.ReadAll(r); string(rest) != "bye" || err != nil {
			t.Errorf("after half-close: read %q, %v, want bye", rest, err)
		}
	}
	testutil.WaitFor(t, "all rows are released", func() bool { return len(p.InFlight()) == 0 })
	if got["row 1\n"] < 2 || got["row 3\n"] < 2 || len(got) != 2 {
		t.Errorf("connections per row = %v, want at least 2 each for rows 1 and 3", got)
	}
}

// TestTCPConnectionHoldsDrainingRow checks that a draining row keeps its connection but gets no new
// ones, and that the connection does not outlast the drain timeout.
func TestTCPConnectionHoldsDrainingRow(t *testing.T) {
	one, two := tcpEchoRow(t, 1), tcpEchoRow(t, 2)
	p := startProxyWith(t, Config{
		Node: "n1", Hold: 200 * time.Millisecond, DrainTimeout: 300 * time.Millisecond,
	}, &turnCounter{}, tcpTable(1, one))
	addr := addServiceListener(t, p, "db")
	conn, r, _ := dialTCPService(t, addr)
	one.Draining = true
	p.SetTable(tcpTable(2, one, two))
	if loads := p.InFlight(); len(loads) != 1 || loads[0].Number != 1 || loads[0].InFlight != 1 {
		t.Errorf("in flight = %+v, want one connection on row 1", loads)
	}
	if _, _, row := dialTCPService(t, addr); row != "row 2\n" {
		t.Errorf("greeting = %q, want row 2", row)
	}
	fmt.Fprint(conn, "still here\n")
	if line, err := r.ReadString('\n'); line != "still here\n" {
		t.Errorf("echo from the draining row = %q, %v", line, err)
	}
	p.stop()
	if rest, err := io.ReadAll(r); len(rest) > 0 {
		t.Errorf("after shutdown: read %q, %v, want nothing", rest, err)
	}
}

// TestTCPConnectionWithoutRowIsReset checks what happens when the hold time expires.
func TestTCPConnectionWithoutRowIsReset(t *testing.T) {
	p := startProxy(t, "n1", &turnCounter{}, tcpTable(1))
	conn, err := (&net.Dialer{}).DialContext(context.Background(), "tcp", addServiceListener(t, p, "db"))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(10 * time.Second))
	if _, err := conn.Read(make([]byte, 1)); err == nil || err == io.EOF {
		t.Errorf("read: err = %v, want a reset", err)
	}
}

// TestServiceAddressSelectsService uses a public listener on all addresses.
func TestServiceAddressSelectsService(t *testing.T) {
	table := actsTable(1, startBackends(t, 1)...)
	table.Services = append(table.Services, Service{
		Name: "users", Mode: "leased", DiscoveryAddr: netip.MustParseAddr(insideNetwork + ".7"),
		Rows: []Row{startBackend(t, 7, func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, "users") })},
	})
	p := startProxy(t, "n1", &turnCounter{}, table)
	l, err := net.Listen("tcp", "0.0.0.0:0")
	if err != nil {
		t.Fatal(err)
	}
	if err := p.AddListener(t.Context(), l); err != nil {
		t.Fatal(err)
	}
	_, port, _ := net.SplitHostPort(l.Addr().String())
	for host, want := range map[string]string{insideNetwork + ".7": "users", insideNetwork + ".8": "1"} {
		if _, body := doRequest(t, "GET", "http://"+net.JoinHostPort(host, port)+"/", ""); body != want {
			t.Errorf("%s: body = %s, want %s", host, body, want)
		}
	}
}
