package proxy

import (
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// killableRow returns a row that shuts down when it gets a request for /die.
func (pp protocolPair) killableRow(t *testing.T, number int, died *atomic.Int64) Row {
	return pp.startRow(t, number, func(_ http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/die" {
			died.Add(1)
			killRow(r)
		}
	})
}

// TestPoisonRequestKillsAtMostTwoRows sends a request that kills any row that receives it. A
// non-idempotent one kills only one row.
func TestPoisonRequestKillsAtMostTwoRows(t *testing.T) {
	forEachPlainPair(t, testPoisonRequestKillsAtMostTwoRows)
}

func testPoisonRequestKillsAtMostTwoRows(t *testing.T, pp protocolPair) {
	for method, wantKilled := range map[string]int64{"GET": 2, "PUT": 2, "POST": 1} {
		for _, warm := range []bool{false, true} {
			var died atomic.Int64
			var rows []Row
			for i := range 5 {
				rows = append(rows, pp.killableRow(t, i+1, &died))
			}
			p := startProxy(t, "n1", &turnCounter{}, withKeepAlive(actsTable(1, rows...)))
			for range rows {
				if warm { // gives each row an idle connection
					pp.do(t, "GET", p.url+"/", "")
				}
			}
			resp, body := pp.do(t, method, p.url+"/die", "")
			if resp.StatusCode != 502 || !strings.Contains(body, "may have been processed") {
				t.Errorf("%s: %s %s", method, resp.Status, body)
			}
			if n := died.Load(); n != wantKilled {
				t.Errorf("%s, idle connections %t: %d of 5 died, want %d", method, warm, n, wantKilled)
			}
			if resp, _ := pp.do(t, "GET", p.url+"/", ""); resp.StatusCode != 200 {
				t.Errorf("surviving rows: status = %s, want 200", resp.Status)
			}
			p.stop()
		}
	}
}

// TestRetryPrefersOtherNodes matters because a container's failure may affect its whole node.
func TestRetryPrefersOtherNodes(t *testing.T) {
	forEachPlainPair(t, func(t *testing.T, pp protocolPair) {
		var died atomic.Int64
		one, two, remote := pp.killableRow(t, 1, &died), pp.killableRow(t, 2, &died), pp.startRow(t, 3, nil)
		remote.Node = "n2"
		p := startProxy(t, "n1", &turnCounter{}, actsTable(1, one, two, remote))
		if resp, body := pp.do(t, "GET", p.url+"/die", ""); resp.StatusCode != 200 || body != "3" || died.Load() != 1 {
			t.Errorf("response = %s %s with %d rows killed, want 200 from row 3 with 1", resp.Status, body, died.Load())
		}
	})
}

// TestRetriesHaveABudget checks that a delivered request is not resent once the budget is spent.
func TestRetriesHaveABudget(t *testing.T) { forEachPlainPair(t, testRetriesHaveABudget) }

func testRetriesHaveABudget(t *testing.T, pp protocolPair) {
	var died atomic.Int64
	registry := prometheus.NewRegistry()
	table := untimedTable(pp.killableRow(t, 1, &died), pp.killableRow(t, 2, &died))
	p := startWithConfig(t, Config{Registry: registry}, table)
	p.retryBudget.tokens.Store(-1 << 40)
	if resp, _ := pp.do(t, "GET", p.url+"/die", ""); resp.StatusCode != 502 || died.Load() != 1 {
		t.Errorf("status = %s with %d rows killed, want 502 with 1", resp.Status, died.Load())
	}
	awaitMetrics(t, registry, `orch_proxy_limits_total{limit="retries"} 1`)
	if resp, _ := pp.do(t, "POST", p.url+"/", "x"); resp.StatusCode != 200 {
		t.Errorf("an undelivered request needs no budget: status = %s, want 200", resp.Status)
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
		t.Errorf("accumulated %d retries, want %d", spent, want)
	}
	b.refill(0)
	for range minRetriesPerSecond {
		if !b.spend() {
			t.Fatal("the budget is below minRetriesPerSecond")
		}
	}
	if b.spend() {
		t.Error("the budget allowed more retries than it holds")
	}
}

// TestExpiringIdleConnectionsAreNotReused checks that a row that closes idle connections fails no
// POST, and no GET if it sends a Keep-Alive timeout.
func TestExpiringIdleConnectionsAreNotReused(t *testing.T) {
	t.Parallel()
	forEachClientProtocol(t, testExpiringIdleConnectionsAreNotReused)
}

func testExpiringIdleConnectionsAreNotReused(t *testing.T, pp protocolPair) {
	for method, fields := range map[string]string{"POST": "", "GET": "Keep-Alive: max=5, timeout=1\r\n"} {
		conns := make(chan struct{}, 9)
		p := startWithConfig(t, Config{}, withKeepAlive(untimedTable(scriptedRow(t, 1, func(w *scriptedConn) {
			conns <- struct{}{}
			w.readHeader()
			w.send("HTTP/1.1 200 OK\r\n" + fields + "Content-Length: 0\r\n\r\n")
			w.readHeader() // closes on the next request
		}))))
		for range 3 {
			if resp, body := pp.do(t, method, p.url+"/", ""); resp.StatusCode != 200 {
				t.Errorf("%s: %s %s", method, resp.Status, body)
			}
			awaitSweep(t, p.Proxy, (safeIdleMillis+200)*time.Millisecond)
		}
		if n := len(conns); n != 3 || p.metrics.retries.Load() != 0 {
			t.Errorf("%s: %d connections and %d retries, want 3 and 0", method, n, p.metrics.retries.Load())
		}
	}
}

// TestClientResetClosesUpstream checks that a reset does not wait for HalfCloseTimeout.
func TestClientResetClosesUpstream(t *testing.T) {
	received, ended := make(chan struct{}), make(chan struct{})
	p := startWithConfig(t, Config{HalfCloseTimeout: time.Hour}, untimedTable(scriptedRow(t, 1, func(w *scriptedConn) {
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
	await(t, ended, "the upstream connection to close")
}
