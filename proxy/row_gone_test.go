package proxy

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"orch/scripts/testkit/testutil"
)

type closeRecorder struct{ closed atomic.Bool }

func (c *closeRecorder) Close() error {
	c.closed.Store(true)
	return nil
}

func TestRelayIsClosedOnlyIfItsContainerIsGone(t *testing.T) {
	db := func(s Service) Table {
		s.Name = "db"
		return Table{Index: 11, Services: []Service{s}}
	}
	on := func(node string, generation uint64) []Row {
		return []Row{{Number: 1, Generation: generation, Node: node, Addr: node + ":8000"}}
	}
	target := Target{Number: 1, Generation: 1, Node: "n2", Fallback: true}
	draining := []Row{{Number: 1, Generation: 1, Node: "n2", Draining: true}}
	otherAddr := []Row{{Number: 1, Generation: 1, Node: "n2", Addr: "tunnel:8000"}}
	lost := []string{"n2"}

	for name, c := range map[string]struct {
		table  Table
		self   string
		closed bool
	}{
		"idle":                        {table: db(Service{Rows: on("n2", 1)})},
		"passes on a dead node":       {table: db(Service{Rows: on("n2", 1), LostNodes: lost})},
		"fails on a live node":        {table: db(Service{Targets: []Target{target}, LostNodes: []string{"n3"}})},
		"fails on this dead node":     {table: db(Service{Targets: []Target{target}, LostNodes: lost}), self: "n2"},
		"drains":                      {table: db(Service{Rows: draining})},
		"is only a replica":           {table: db(Service{Replicas: []Replica{{Target: target}}})},
		"has another address":         {table: db(Service{Rows: otherAddr})},
		"this node is away":           {table: Table{Index: 11, Unavailable: true, Services: db(Service{Rows: on("n2", 1)}).Services}},
		"this node has no state":      {table: Table{Index: 11, Unavailable: true}},
		"the table is from the past":  {table: Table{Index: 9}},
		"fails on a dead node":        {table: db(Service{Targets: []Target{target}, LostNodes: lost}), closed: true},
		"drains on a dead node":       {table: db(Service{Rows: draining, LostNodes: lost}), closed: true},
		"replaced in place":           {table: db(Service{Rows: on("n2", 2)}), closed: true},
		"replaced elsewhere":          {table: db(Service{Rows: on("n3", 2)}), closed: true},
		"placed again, on other node": {table: db(Service{Rows: on("n3", 1)}), closed: true},
		"exited or removed":           {table: db(Service{}), closed: true},
		"its service is removed":      {table: Table{Index: 11}, closed: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := New(Config{Node: c.self, Logger: slog.New(slog.DiscardHandler)}, nil, nil)
				p.SetTable(Table{Index: 10, Services: db(Service{Rows: on("n2", 1)}).Services})
				conn := &closeRecorder{}
				defer p.closeWhenGone(target.container("db"), conn, nil)()

				p.SetTable(c.table)
				wait := time.Hour
				if c.closed {
					wait = goneChecks * goneCheckInterval
				}
				time.Sleep(wait)
				synctest.Wait()

				if got := conn.closed.Load(); got != c.closed {
					t.Errorf("closed after %s = %t, want %t", wait, got, c.closed)
				}
			})
		})
	}
}

func TestRelayOutlivesABriefAbsenceAndIsWatchedAfterAPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		target := localTarget("n2")
		p := New(Config{Logger: slog.New(slog.DiscardHandler)}, nil, nil)
		ended := &closeRecorder{}
		p.closeWhenGone(target.container("db"), ended, nil)()
		time.Sleep(time.Minute) // the checks stop

		conn := &closeRecorder{}
		defer p.closeWhenGone(target.container("db"), conn, nil)()
		time.Sleep(goneCheckInterval / 2)
		for range 5 {
			p.SetTable(targetTable(1, 5432))
			time.Sleep(goneCheckInterval)
			p.SetTable(targetTable(1, 5432, target))
			time.Sleep(goneCheckInterval)
		}
		if conn.closed.Load() {
			t.Error("the relay was closed although its container returned each time")
		}

		p.SetTable(targetTable(2, 5432))
		time.Sleep(time.Minute)
		if !conn.closed.Load() || ended.closed.Load() {
			t.Errorf("closed: the open relay %t, the ended one %t, want only the open one", conn.closed.Load(), ended.closed.Load())
		}
	})
}

// checkNow runs enough checks to close the relays whose container is gone.
func checkNow(p *testProxy) {
	for range 2 * goneChecks {
		p.closeGoneRelays()
	}
}

func TestEveryKindOfTCPRelayIsClosed(t *testing.T) {
	row, port := tcpEchoRow(t, 1), echoPort(t, 1)
	row.Node = "n2"
	replicaIP := netip.MustParseAddr(insideNetwork + ".11")
	running := targetTable(1, 5432, localTarget("n2"))
	running.Services[0].Rows = []Row{row}
	running.Services[0].Replicas = []Replica{{Target: localTarget("n2"), DiscoveryAddr: replicaIP}}

	for _, caller := range []string{"n1", "n2"} {
		t.Run("from "+caller, func(t *testing.T) {
			remote := &relayNode{testProxy: startProxy(t, "n2", &turnCounter{}, running)}
			p := startProxyWith(t, Config{Node: caller, Nodes: remote}, &turnCounter{}, running)
			replicaAddr := net.JoinHostPort(replicaIP.String(), strconv.Itoa(port))
			conns := map[net.Conn]*bufio.Reader{}
			for _, addr := range []string{
				addServiceListener(t, p, "db"), addPortListener(t, p, port),
				addListener(t, p, replicaAddr, func(l net.Listener) net.Listener { return l }),
			} {
				conn, r, _ := dialTCPService(t, addr)
				conns[conn] = r
			}

			checkNow(p)
			for conn, r := range conns {
				expectEcho(t, conn, r)
			}

			p.SetTable(targetTable(2, 5432))
			checkNow(p)
			for conn := range conns {
				expectClosed(t, conn)
			}
			testutil.WaitFor(t, "the container is released", func() bool { return len(p.InFlight()) == 0 })
		})
	}
}

func TestUpgradedConnectionToGoneContainerIsClosed(t *testing.T) {
	p := startWithConfig(t, Config{}, untimedTable(switchingBackend(t)))
	conn, err := net.Dial("tcp", strings.TrimPrefix(p.url, "http://"))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()

	fmt.Fprint(conn, "GET / HTTP/1.1\r\nHost: a\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
	r := bufio.NewReader(conn)
	if resp, err := http.ReadResponse(r, nil); err != nil || resp.StatusCode != http.StatusSwitchingProtocols {
		t.Fatalf("response = %v, %v, want 101", resp, err)
	}
	checkNow(p)
	expectEcho(t, conn, r)

	p.SetTable(untimedTable())
	checkNow(p)
	expectClosed(t, conn)
}

func TestPausedReaderGetsTheLastBytesOfAGoneContainer(t *testing.T) {
	const size = 32 << 20 // more than the sockets hold
	addr := testutil.Serve(t, func(conn *net.TCPConn) {
		fmt.Fprintln(conn, "hello")
		conn.Write(bytes.Repeat([]byte{'x'}, size))
		io.Copy(io.Discard, conn) // its close is lost
	})
	p := startProxy(t, "n1", &turnCounter{}, tcpTable(1, Row{Number: 1, Generation: 1, Node: "n2", Addr: addr}))
	conn, r, _ := dialTCPService(t, addServiceListener(t, p, "db"))
	conn.SetDeadline(time.Now().Add(time.Minute))
	testutil.WaitFor(t, "the client's socket is full", func() bool {
		full := false
		p.clients.each(func(c *clientConn) {
			info, _ := tcpInfo(c.sock)
			full = info.Notsent_bytes > 1<<20 || info.Backoff > 0
		})
		return full
	})

	p.SetTable(tcpTable(2))
	checkNow(p)

	if n, err := io.CopyN(io.Discard, r, size); err != nil {
		t.Fatalf("read %d bytes, %v, want all %d", n, err, size)
	}
	checkNow(p)
	expectClosed(t, conn)
}
