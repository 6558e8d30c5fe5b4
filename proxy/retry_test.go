package proxy

import (
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// killableRow is a row whose process ends when it is asked for /die.
func killableRow(t *testing.T, number int, died *atomic.Int64) Row {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := &http.Server{}
	server.Handler = http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/die" {
			died.Add(1)
			server.Close()
		}
	})
	var serving sync.WaitGroup
	serving.Go(func() { server.Serve(l) })
	t.Cleanup(func() {
		server.Close()
		serving.Wait()
	})
	return Row{Number: number, Generation: 1, Node: "n1", Addr: l.Addr().String(), Direct: true}
}

// TestPoisonRequestKillsAtMostTwoRows: one that ends whoever takes it ends two containers at
// most, and only one where it may not be repeated.
func TestPoisonRequestKillsAtMostTwoRows(t *testing.T) { onBothPaths(t, testPoisonRequestKillsAtMostTwoRows) }

func testPoisonRequestKillsAtMostTwoRows(t *testing.T) {
	for method, limit := range map[string]int64{"GET": 2, "PUT": 2, "POST": 1} {
		for _, warm := range []bool{false, true} {
			var died atomic.Int64
			var rows []Row
			for i := range 5 {
				rows = append(rows, killableRow(t, i+1, &died))
			}
			p := startProxy(t, "n1", &turnCounter{}, actsTable(1, rows...))
			for range rows {
				if warm { // each has an idle connection
					doRequest(t, "GET", p.url+"/", "")
				}
			}
			resp, body := doRequest(t, method, p.url+"/die", "")
			if resp.StatusCode != 502 || !strings.Contains(body, "may have been carried out") {
				t.Errorf("%s: %s %s", method, resp.Status, body)
			}
			if n := died.Load(); n != limit {
				t.Errorf("%s, idle connections %t: %d of 5 died, want %d", method, warm, n, limit)
			}
			if resp, _ := doRequest(t, "GET", p.url+"/", ""); resp.StatusCode != 200 {
				t.Errorf("the others: %s", resp.Status)
			}
			p.stop()
		}
	}
}

// TestRetryPrefersOtherNodes: what ended one container may have ended all of its node.
func TestRetryPrefersOtherNodes(t *testing.T) {
	var died atomic.Int64
	one, two, far := killableRow(t, 1, &died), killableRow(t, 2, &died), startBackend(t, 3, nil)
	far.Node = "n2"
	p := startProxy(t, "n1", &turnCounter{}, actsTable(1, one, two, far))
	if resp, body := doRequest(t, "GET", p.url+"/die", ""); resp.StatusCode != 200 || body != "3" || died.Load() != 1 {
		t.Errorf("%s %s, %d died", resp.Status, body, died.Load())
	}
}

// TestRetriesHaveABudget: when it is spent, a request fails with the row that took it.
func TestRetriesHaveABudget(t *testing.T) { onBothPaths(t, testRetriesHaveABudget) }

func testRetriesHaveABudget(t *testing.T) {
	var died atomic.Int64
	registry := prometheus.NewRegistry()
	p := startWithConfig(t, Config{Registry: registry}, untimedTable(killableRow(t, 1, &died), killableRow(t, 2, &died)))
	p.retryBudget.tokens.Store(-1 << 40)
	if resp, _ := doRequest(t, "GET", p.url+"/die", ""); resp.StatusCode != 502 || died.Load() != 1 {
		t.Errorf("%s, and %d died", resp.Status, died.Load())
	}
	awaitMetrics(t, registry, `orch_proxy_limits_total{limit="retries"} 1`)
	if resp, _ := doRequest(t, "POST", p.url+"/", "x"); resp.StatusCode != 200 {
		t.Errorf("what no container took is sent on without it: %s", resp.Status)
	}
}

func TestRetryBudgetRefill(t *testing.T) {
	var b retryBudget
	for range 3 * retryBurstSeconds {
		b.refill(100)
	}
	spent := 0
	for b.spend() {
		spent++
	}
	if want := (100/responsesPerRetry + minRetriesPerSecond) * retryBurstSeconds; spent != want {
		t.Errorf("%d are kept, want %d", spent, want)
	}
	b.refill(0)
	for range minRetriesPerSecond {
		if !b.spend() {
			t.Fatal("less than the floor")
		}
	}
	if b.spend() {
		t.Error("more than there is")
	}
}

// TestExpiringIdleConnectionsAreNotReused: a row that closes what has been idle fails no POST, and no GET where it
// says how long it keeps connections.
func TestExpiringIdleConnectionsAreNotReused(t *testing.T) { onBothPaths(t, testExpiringIdleConnectionsAreNotReused) }

func testExpiringIdleConnectionsAreNotReused(t *testing.T) {
	for method, fields := range map[string]string{"POST": "", "GET": "Keep-Alive: max=5, timeout=1\r\n"} {
		if method == "GET" && useNetHTTP {
			continue // net/http sends it again by itself
		}
		conns := make(chan struct{}, 9)
		p := startWithConfig(t, Config{}, untimedTable(scriptedRow(t, 1, func(w *scriptedConn) {
			conns <- struct{}{}
			w.readHeader()
			w.send("HTTP/1.1 200 OK\r\n" + fields + "Content-Length: 0\r\n\r\n")
			w.readHeader() // and it closes
		})))
		for range 3 {
			if resp, body := doRequest(t, method, p.url+"/", ""); resp.StatusCode != 200 {
				t.Errorf("%s: %s %s", method, resp.Status, body)
			}
			<-time.After((safeIdleMillis + 200) * time.Millisecond)
		}
		if n := len(conns); n != 3 || p.metrics.retries.Load() != 0 {
			t.Errorf("%s: %d connections, want 3; %d sent again", method, n, p.metrics.retries.Load())
		}
	}
}

// TestClientResetClosesUpstream: its container learns at once that nobody waits any more.
func TestClientResetClosesUpstream(t *testing.T) {
	received, ended := make(chan struct{}), make(chan struct{})
	p := startWithConfig(t, Config{GoneAfter: time.Hour}, untimedTable(scriptedRow(t, 1, func(w *scriptedConn) {
		w.readHeader()
		close(received)
		w.expectEOF()
		close(ended)
	})))
	c := dialProxy(t, p)
	c.send(getRequest)
	await(t, received, "the request")
	c.SetLinger(0)
	c.Close()
	await(t, ended, "the end of the row's connection")
}
