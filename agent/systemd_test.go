package agent

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"orch/agent/host/systemd"
	"orch/scripts/testkit/testutil"
)

// startFakeSystemd makes the test's nodes notify a stand-in for systemd.
func startFakeSystemd(t *testing.T) *testutil.FakeSystemd {
	t.Helper()
	m, err := testutil.NewFakeSystemd(testutil.TempDir(t))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(m.Close)
	t.Setenv("NOTIFY_SOCKET", m.Address())
	t.Setenv("WATCHDOG_PID", strconv.Itoa(os.Getpid()))
	t.Setenv("WATCHDOG_USEC", "4000000")
	return m
}

// storedSockets returns the sockets that the next process would inherit.
func storedSockets(t *testing.T, m *testutil.FakeSystemd) systemd.Sockets {
	t.Helper()
	files, err := m.Kept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		for _, f := range files {
			f.Close() // may be closed already
		}
	})
	return files
}

// respondsWith returns a check that the node's liveness endpoint has this status.
func respondsWith(ip string, want int) func(context.Context) error {
	return func(ctx context.Context) error {
		req, err := http.NewRequestWithContext(ctx, "GET", "http://"+ip+":8480/-/alive", nil)
		if err != nil {
			return err
		}
		req.Close = true
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			return err
		}
		resp.Body.Close()
		if resp.StatusCode != want {
			return fmt.Errorf("%s, want %d", resp.Status, want)
		}
		return nil
	}
}

// The service manager holds the public port during a restart, so a client that connects meanwhile
// waits and gets a response.
func TestRestartDropsNoConnection(t *testing.T) {
	m := startFakeSystemd(t)
	d := startNode(t, "n1", nextLoopback())
	waitForNotification := func(line string) {
		t.Helper()
		d.waitFor("the service manager receives "+line, func(context.Context) error { return m.CheckNotified(line) })
	}
	waitForNotification("READY=1")
	waitForNotification("STATUS=not in a cluster yet: run 'orchctl init' or 'orchctl join ADDR'")
	waitForNotification("WATCHDOG=1")
	if _, err := d.Init(t.Context()); err != nil {
		t.Fatal(err)
	}
	d.waitFor("it serves requests", respondsWith(d.cfg.Addr, 200))
	waitForNotification("STATUS=serving requests")
	waitForNotification("FDSTORE=1")
	restart := func(inherited systemd.Sockets) {
		for _, f := range d.cfg.Sockets { // a process exit would have closed them
			f.Close()
		}
		d.cfg.Sockets = inherited
		d.start()
	}
	for range 2 { // the second start inherits what the first one stored
		d.stop()
		waitForNotification("STOPPING=1")
		conn, err := net.DialTimeout("tcp", d.cfg.ProxyAddr, testTimeout)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		fmt.Fprint(conn, "GET /-/alive HTTP/1.0\r\n\r\n")
		restart(storedSockets(t, m))
		conn.SetReadDeadline(time.Now().Add(testTimeout))
		b := make([]byte, 100)
		if n, err := conn.Read(b); err != nil || !strings.HasPrefix(string(b[:n]), "HTTP/1.1 200") {
			t.Errorf("response to the client that connected during the restart: %q, %v", b[:n], err)
		}
	}
	d.stop()
	last := storedSockets(t, m)
	if len(last) != 1 {
		t.Errorf("%d sockets are stored, want 1", len(last))
	}
	d.cfg.ProxyAddr = d.cfg.Addr + ":8481"
	restart(last)
	if conn, err := net.Dial("tcp", d.cfg.Addr+":8480"); err == nil {
		conn.Close()
		t.Error("the old port is still open")
	}
}

// With a socket unit, a node that is not in a cluster responds with 503.
func TestInheritedPortRespondsBeforeJoin(t *testing.T) {
	ip := nextLoopback()
	l, err := net.Listen("tcp", ip+":8480")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	file, err := l.(*net.TCPListener).File()
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	d := startNode(t, "n1", ip, func(c *Config) { c.Sockets = systemd.Sockets{file} })
	d.waitFor("it responds with 503", respondsWith(ip, 503))
	if _, err := d.Init(t.Context()); err != nil {
		t.Fatal(err)
	}
	d.waitFor("it serves requests", respondsWith(ip, 200))
}
