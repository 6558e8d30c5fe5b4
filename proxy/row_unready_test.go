package proxy

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"orch/scripts/testkit/testutil"
)

// withReadiness gives the only service of a table a readiness check.
func withReadiness(t Table, drain time.Duration, lostNodes ...string) Table {
	s := &t.Services[0]
	s.Readiness, s.Drain, s.LostNodes = true, drain, lostNodes
	return t
}

func expectEcho(t *testing.T, conn net.Conn, r *bufio.Reader) {
	t.Helper()
	fmt.Fprintln(conn, "hello")
	if line, err := r.ReadString('\n'); line != "hello\n" {
		t.Fatalf("read %q, %v, want the echo", line, err)
	}
}

func expectClosed(t *testing.T, conn net.Conn) {
	t.Helper()
	conn.SetDeadline(time.Now().Add(time.Minute))
	if _, err := io.ReadAll(conn); errors.Is(err, os.ErrDeadlineExceeded) {
		t.Error("the connection is still open")
	}
}

func TestConnectionsToUnreadyContainerAreClosed(t *testing.T) {
	row, port := tcpEchoRow(t, 1), echoPort(t, 1)
	table := func(ready bool) Table {
		target := localTarget("n1")
		target.Unready = !ready
		table := targetTable(1, 5432, target)
		if ready {
			table.Services[0].Rows = []Row{row}
		}
		return table
	}
	for name, closing := range map[string][]Table{
		"after drain":  {withReadiness(table(false), time.Millisecond)},
		"node is lost": {withReadiness(table(false), time.Hour), withReadiness(table(false), time.Hour, "n1")},
	} {
		t.Run(name, func(t *testing.T) {
			p := startProxyWith(t, Config{Node: "n1", Hold: time.Millisecond}, &turnCounter{}, table(true))
			addrs := []string{addServiceListener(t, p, "db"), addPortListener(t, p, port)}
			conns := map[net.Conn]*bufio.Reader{}
			for _, addr := range addrs {
				conn, r, _ := dialTCPService(t, addr)
				conns[conn] = r
			}
			p.SetTable(withReadiness(table(false), time.Hour))
			for _, addr := range addrs {
				expectReset(t, addr)
			}
			p.SetTable(withReadiness(table(true), time.Hour, "n1")) // a ready container outlives its orchd
			for conn, r := range conns {
				expectEcho(t, conn, r)
			}
			for _, next := range closing {
				p.SetTable(next)
			}
			for conn := range conns {
				expectClosed(t, conn)
			}
			testutil.WaitFor(t, "the container is released", func() bool { return len(p.InFlight()) == 0 })
		})
	}
}

func TestUpgradedConnectionToUnreadyContainerIsClosed(t *testing.T) {
	p := startWithConfig(t, Config{}, withReadiness(untimedTable(switchingBackend(t)), 0))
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
	expectEcho(t, conn, r)
	p.SetTable(withReadiness(untimedTable(), 0))
	expectClosed(t, conn)
}

func TestHTTP2StreamToUnreadyContainerIsClosed(t *testing.T) {
	ended := make(chan string, 1)
	row := startBackend(t, 1, func(w http.ResponseWriter, r *http.Request) {
		http.NewResponseController(w).Flush()
		<-r.Context().Done()
		ended <- ""
	})
	p, addr := startTLSWithConfig(t, Config{}, withReadiness(untimedTable(row), 0))
	defer p.stop()
	resp, err := http2Client(t).Get("https://" + addr)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	p.SetTable(withReadiness(untimedTable(), 0))
	if _, err := io.ReadAll(resp.Body); err == nil || os.IsTimeout(err) {
		t.Errorf("read: %v, want a reset stream", err)
	}
	await(t, ended, "the end of the container's request")
}
