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

// mortal is a row whose process ends when it is asked for /die.
func mortal(t *testing.T, number int, died *atomic.Int64) Row {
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

// TestOneRequestDoesNotTakeTheFleet: one that ends whoever takes it ends two containers at
// most, and only one where it may not be repeated.
func TestOneRequestDoesNotTakeTheFleet(t *testing.T) { both(t, testOneRequestDoesNotTakeTheFleet) }

func testOneRequestDoesNotTakeTheFleet(t *testing.T) {
	for method, most := range map[string]int64{"GET": 2, "PUT": 2, "POST": 1} {
		for _, warm := range []bool{false, true} {
			var died atomic.Int64
			var rows []Row
			for i := range 5 {
				rows = append(rows, mortal(t, i+1, &died))
			}
			p := start(t, "n1", &counter{}, acts(1, rows...))
			for range rows {
				if warm { // each has an idle connection
					do(t, "GET", p.url+"/", "")
				}
			}
			resp, body := do(t, method, p.url+"/die", "")
			if resp.StatusCode != 502 || !strings.Contains(body, "may have been carried out") {
				t.Errorf("%s: %s %s", method, resp.Status, body)
			}
			if n := died.Load(); n != most {
				t.Errorf("%s, idle connections %t: %d of 5 died, want %d", method, warm, n, most)
			}
			if resp, _ := do(t, "GET", p.url+"/", ""); resp.StatusCode != 200 {
				t.Errorf("the others: %s", resp.Status)
			}
			p.stop()
		}
	}
}

// TestOtherNodesFirst: what ended one container may have ended all of its node.
func TestOtherNodesFirst(t *testing.T) {
	var died atomic.Int64
	one, two, far := mortal(t, 1, &died), mortal(t, 2, &died), backend(t, 3, nil)
	far.Node = "n2"
	p := start(t, "n1", &counter{}, acts(1, one, two, far))
	if resp, body := do(t, "GET", p.url+"/die", ""); resp.StatusCode != 200 || body != "3" || died.Load() != 1 {
		t.Errorf("%s %s, %d died", resp.Status, body, died.Load())
	}
}

// TestRetriesHaveABudget: when it is spent, a request fails with the row that took it.
func TestRetriesHaveABudget(t *testing.T) { both(t, testRetriesHaveABudget) }

func testRetriesHaveABudget(t *testing.T) {
	var died atomic.Int64
	registry := prometheus.NewRegistry()
	p := startLimited(t, Config{Registry: registry}, patient(mortal(t, 1, &died), mortal(t, 2, &died)))
	p.retryBudget.tokens.Store(-1 << 40)
	if resp, _ := do(t, "GET", p.url+"/die", ""); resp.StatusCode != 502 || died.Load() != 1 {
		t.Errorf("%s, and %d died", resp.Status, died.Load())
	}
	lines(t, registry, `orch_proxy_limits_total{limit="retries"} 1`)
	if resp, _ := do(t, "POST", p.url+"/", "x"); resp.StatusCode != 200 {
		t.Errorf("what no container took is sent on without it: %s", resp.Status)
	}
}

func TestBudget(t *testing.T) {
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

// TestSurelyOpen: a row that closes what has been idle fails no POST, and no GET where it
// says how long it keeps connections.
func TestSurelyOpen(t *testing.T) { both(t, testSurelyOpen) }

func testSurelyOpen(t *testing.T) {
	for method, fields := range map[string]string{"POST": "", "GET": "Keep-Alive: max=5, timeout=1\r\n"} {
		if method == "GET" && reference {
			continue // net/http sends it again by itself
		}
		conns := make(chan struct{}, 9)
		p := startLimited(t, Config{}, patient(rowBy(t, 1, func(w *speaker) {
			conns <- struct{}{}
			w.head()
			w.say("HTTP/1.1 200 OK\r\n" + fields + "Content-Length: 0\r\n\r\n")
			w.head() // and it closes
		})))
		for range 3 {
			if resp, body := do(t, method, p.url+"/", ""); resp.StatusCode != 200 {
				t.Errorf("%s: %s %s", method, resp.Status, body)
			}
			<-time.After((safeIdleMillis + 200) * time.Millisecond)
		}
		if n := len(conns); n != 3 || p.metrics.retries.Load() != 0 {
			t.Errorf("%s: %d connections, want 3; %d sent again", method, n, p.metrics.retries.Load())
		}
	}
}

// TestResetClient: its container learns at once that nobody waits any more.
func TestResetClient(t *testing.T) {
	asked, ended := make(chan struct{}), make(chan struct{})
	p := startLimited(t, Config{GoneAfter: time.Hour}, patient(rowBy(t, 1, func(w *speaker) {
		w.head()
		close(asked)
		w.ended()
		close(ended)
	})))
	c := call(t, p)
	c.say(get)
	await(t, asked, "the request")
	c.SetLinger(0)
	c.Close()
	await(t, ended, "the end of the row's connection")
}
