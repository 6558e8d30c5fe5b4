package proxy

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/vishvananda/netlink"

	"orch/scripts/testkit/testutil"
)

// harmInOwnNetwork reports whether this process has a network namespace of its own, with connection tracking.
// Otherwise it runs the test in such a process.
func harmInOwnNetwork(t *testing.T) bool {
	const variable = "ORCH_TEST_OWN_NETWORK"
	if os.Getenv(variable) == t.Name() {
		const rules = "add table ip test; add chain ip test out { type filter hook output priority 0; }; " +
			"add rule ip test out ct state new counter"
		for _, command := range [][]string{{"ip", "link", "set", "lo", "up"}, {"nft", rules}} {
			if out, err := exec.Command(command[0], command[1:]...).CombinedOutput(); err != nil {
				t.Fatalf("%v: %v\n%s", command, err, out)
			}
		}
		return true
	}

	if _, err := exec.LookPath("nft"); err != nil || os.Geteuid() != 0 {
		testutil.Missing(t, "needs root and nft")
	}

	var out bytes.Buffer
	cmd := exec.Command(os.Args[0], "-test.v", "-test.parallel=3", "-test.run=^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), variable+"="+t.Name())
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET}
	cmd.Stdout, cmd.Stderr = &out, &out
	wait, err := testutil.Start(cmd)
	if err != nil {
		t.Fatal(err)
	}
	if err := wait(); err != nil {
		t.Error(err)
	}
	t.Log(out.String())
	return false
}

// harmTrackedConns counts the entries for a container, and those of them that stay for more than 10 s.
func harmTrackedConns(t *testing.T, row Row) (all, lasting int) {
	flows, err := netlink.ConntrackTableList(netlink.ConntrackTable, netlink.FAMILY_V4)
	if err != nil {
		t.Fatal(err)
	}

	port := netip.MustParseAddrPort(row.Addr).Port()
	for _, flow := range flows {
		if flow.Forward.DstPort != port {
			continue
		}
		all++
		if flow.TimeOut > 10 {
			lasting++
		}
	}
	return all, lasting
}

const harmVisitors = 32

// harmSendAtRate sends requests for d, at most perSecond, from HTTP/1.1 and HTTP/2 clients. It returns their number.
func harmSendAtRate(t *testing.T, c harmClient, perSecond int, d time.Duration) (sent int) {
	other := harmClient{&optionClient{c.proxy, c.url, c.transport.Clone()}, c.harmSetup}
	other.transport.Protocols = new(http.Protocols)
	other.transport.Protocols.SetUnencryptedHTTP2(true)
	defer other.transport.CloseIdleConnections()

	requests := make(chan int)
	var visitors sync.WaitGroup
	defer visitors.Wait()
	defer close(requests)
	for i := range harmVisitors {
		client := []harmClient{c, other}[i%2]
		visitors.Go(func() {
			for n := range requests {
				method, body := "GET", ""
				if n%10 == 0 {
					method, body = "PUT", "form"
				}
				got := harmDescribe(client.do(t.Context(), method, "/", strings.NewReader(body), int64(len(body))))
				if got != "200 ok" {
					t.Errorf("response = %q, want ok", got)
				}
			}
		})
	}

	ctx, cancel := context.WithTimeout(t.Context(), d)
	defer cancel()
	for tick := time.Tick(time.Second / 50); ctx.Err() == nil && !t.Failed(); <-tick {
		for range perSecond / 50 {
			requests <- sent
			sent++
		}
	}
	return sent
}

// TestHarmConnectionTracking counts a namespace's entries, because the size of the table is the same for the whole
// machine. The bound is for a little more than 10 s at the highest rate without kept connections.
func TestHarmConnectionTracking(t *testing.T) {
	testutil.SlowTier(t)
	testutil.WithoutRace(t)
	if !harmInOwnNetwork(t) {
		return
	}

	for _, load := range []struct {
		perSecond int
		reloads   bool // the server closes its idle connections once, as nginx does for a new configuration
	}{{150, false}, {250, false}, {5000, false}, {5000, true}} {
		t.Run(fmt.Sprintf("%+v", load), func(t *testing.T) {
			t.Parallel()
			harmWithControl(t, protocolPair{}, func(t *testing.T, h harmSetup) {
				server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
					io.WriteString(w, "ok")
				}))
				t.Cleanup(server.Close)
				row := Row{Number: 1, Generation: 1, Node: "n1", Addr: server.Listener.Addr().String(), Direct: true}
				c := h.startProxy(t, Config{SpoolDir: t.TempDir()}, h.table(row))
				c.transport.MaxIdleConnsPerHost = harmVisitors

				sent := harmSendAtRate(t, c, load.perSecond, 3*time.Second)
				if load.reloads {
					server.Config.SetKeepAlivesEnabled(false)
					server.Config.SetKeepAlivesEnabled(true)
				}
				sent += harmSendAtRate(t, c, load.perSecond, 9*time.Second)

				all, lasting := harmTrackedConns(t, row)
				t.Logf("%d requests have left %d entries, %d of them for more than 10 s", sent, all, lasting)
				if all == 0 || all > 2500 || lasting > 4*harmVisitors {
					t.Errorf("want 1 to 2500 entries, and at most %d that last", 4*harmVisitors)
				}
			})
		})
	}
}
