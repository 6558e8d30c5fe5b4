package proxy

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/coder/websocket"

	"orch/proxy/turns"
)

// TestCrashFailsNoGET crashes a row under load. It must leave the rotation without any GET failing.
func TestCrashFailsNoGET(t *testing.T) { forEachPlainPair(t, testCrashFailsNoGET) }

func testCrashFailsNoGET(t *testing.T, pp protocolPair) {
	var crashed [3]atomic.Bool
	var after [3]atomic.Int64
	var list []Row
	for i := range crashed {
		list = append(list, pp.startRow(t, i+1, func(w http.ResponseWriter, r *http.Request) {
			switch {
			case r.Method == http.MethodPost:
				crashed[i].Store(true)
			case crashed[i].Load():
				after[i].Add(1)
				w.WriteHeader(http.StatusInternalServerError)
			}
		}))
	}
	p := startProxy(t, "n1", &turnCounter{}, actsTable(1, list...))
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var wg sync.WaitGroup
	var sent, failed atomic.Int64
	for range 16 {
		wg.Go(func() {
			for ctx.Err() == nil {
				resp, err := pp.client(t).Get(p.url + "/api/v1/photos")
				if err != nil {
					failed.Add(1)
					continue
				}
				io.Copy(io.Discard, resp.Body)
				resp.Body.Close()
				if resp.StatusCode != http.StatusOK {
					failed.Add(1)
				}
				sent.Add(1)
			}
		})
	}
	t.Cleanup(pp.client(t).CloseIdleConnections)
	awaitCount(t, &sent, 200)
	if resp, body := pp.do(t, "POST", p.url+"/crash", ""); resp.StatusCode != http.StatusOK {
		t.Fatalf("unexpected response %s %s", resp.Status, body)
	}
	awaitCount(t, &sent, sent.Load()+1000)
	cancel()
	wg.Wait()
	if failed.Load() > 0 {
		t.Errorf("%d of %d requests failed", failed.Load(), sent.Load())
	}
	if p.suspected.count() == 0 {
		t.Error("the row was not reported as suspect")
	}
	for i := range crashed {
		// Each of the 16 clients may have had a request in flight, each followed by a health check.
		if n := after[i].Load(); n > 64 {
			t.Errorf("row %d got %d requests after its crash, want at most 64", i+1, n)
		}
	}
}

// TestSlowHealthCheckIsNotACrash checks that the health check after a 500 uses the service's own
// timeout.
func TestSlowHealthCheckIsNotACrash(t *testing.T) {
	t.Parallel()
	forEachPlainPair(t, testSlowHealthCheckIsNotACrash)
}

func testSlowHealthCheckIsNotACrash(t *testing.T, pp protocolPair) {
	for limit, blamed := range map[time.Duration]int{0: 1, testTimeout: 0} {
		p := startProxy(t, "n1", &turnCounter{}, Table{})
		table := actsTable(1, pp.startRow(t, 1, func(w http.ResponseWriter, r *http.Request) {
			switch {
			case r.URL.Path != "/health":
				w.WriteHeader(http.StatusInternalServerError)
			case limit == 0: // the proxy gives up, and the test may end before a sweep
				<-r.Context().Done()
			default:
				awaitSweep(t, p.Proxy, 2*defaultHealthTimeout)
			}
		}))
		passing := pp.startRow(t, 2, func(http.ResponseWriter, *http.Request) {})
		passing.Fallback = true
		table.Services[0].Rows = append(table.Services[0].Rows, passing)
		table.Services[0].HealthTimeout = limit
		p.SetTable(table)
		if resp, _ := pp.do(t, "POST", p.url+"/api/v1/photos", "x"); resp.StatusCode != http.StatusInternalServerError {
			t.Errorf("health timeout %v: status = %s, want 500", limit, resp.Status)
		}
		if n := p.suspected.count(); n != blamed {
			t.Errorf("health timeout %v: %d rows suspected, want %d", limit, n, blamed)
		}
	}
}

// TestNoCrashDetectionWithoutHealthCheck checks that a 500 is passed on without suspicion if the
// row has no health check, or does not serve the default path.
func TestNoCrashDetectionWithoutHealthCheck(t *testing.T) {
	forEachPlainPair(t, testNoCrashDetectionWithoutHealthCheck)
}

func testNoCrashDetectionWithoutHealthCheck(t *testing.T, pp protocolPair) {
	noHealthCheck := pp.startRow(t, 1, func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusInternalServerError)
	})
	noHealthCheck.NoHTTPCheck = true
	noDefaultPath := pp.startRow(t, 1, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == defaultHealthPath {
			http.NotFound(w, r)
			return
		}
		w.WriteHeader(http.StatusInternalServerError)
	})
	noDefaultPath.HealthPath = defaultHealthPath
	for _, row := range []Row{noHealthCheck, noDefaultPath} {
		p := startProxy(t, "n1", &turnCounter{}, actsTable(1, row, pp.startRow(t, 2, nil)))
		if resp, _ := pp.do(t, "GET", p.url+"/api/v1/photos", ""); resp.StatusCode != http.StatusInternalServerError ||
			p.suspected.count() > 0 {
			t.Errorf("%+v: %s, suspected %v", row, resp.Status, p.suspected.rows)
		}
	}
}

// awaitCount waits until n reaches want.
func awaitCount(t *testing.T, n *atomic.Int64, want int64) {
	t.Helper()
	deadline := time.Now().Add(20 * time.Second)
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	for n.Load() < want {
		if time.Now().After(deadline) {
			t.Fatalf("count = %d after 20 s, want %d", n.Load(), want)
		}
		<-tick.C
	}
}

// blockedTurns is a turn source that never responds.
type blockedTurns struct{}

func (blockedTurns) Take(ctx context.Context, _ turns.TakeRequest) (uint64, error) {
	<-ctx.Done()
	return 0, ctx.Err()
}

func (blockedTurns) Suspect(string, int, uint64, string) {}

// TestWebSocketWorksDuringShutdown checks that the connection lasts until the row closes it.
func TestWebSocketWorksDuringShutdown(t *testing.T) {
	p := startProxy(t, "n1", &turnCounter{}, actsTable(1, startBackend(t, 1, func(w http.ResponseWriter, r *http.Request) {
		c, err := websocket.Accept(w, r, nil)
		if err != nil {
			return
		}
		defer c.CloseNow()
		for {
			kind, b, err := c.Read(r.Context())
			if err != nil {
				return
			}
			if string(b) == "end" {
				c.Close(websocket.StatusGoingAway, "")
				return
			}
			c.Write(r.Context(), kind, b)
		}
	})))
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	c, _, err := websocket.Dial(ctx, strings.Replace(p.url, "http", "ws", 1)+"/ws", nil)
	if err != nil {
		t.Fatal(err)
	}
	defer c.CloseNow()
	echo := func(s string) string {
		if err := c.Write(ctx, websocket.MessageText, []byte(s)); err != nil {
			return err.Error()
		}
		_, b, err := c.Read(ctx)
		if err != nil {
			return err.Error()
		}
		return string(b)
	}
	if got := echo("before"); got != "before" {
		t.Fatal(got)
	}
	stopped := make(chan struct{})
	go func() { p.stop(); close(stopped) }()
	for p.clients.stopping.Load() == false {
		if ctx.Err() != nil {
			t.Fatal("shutdown did not start")
		}
	}
	for i := range 20 {
		if got := echo(fmt.Sprint(i)); got != fmt.Sprint(i) {
			t.Fatalf("echo while draining = %s", got)
		}
	}
	if got := echo("end"); websocket.CloseStatus(nextReadError(ctx, c)) != websocket.StatusGoingAway &&
		!strings.Contains(got, "StatusGoingAway") {
		t.Errorf("close = %s, want StatusGoingAway", got)
	}
	<-stopped
}

// nextReadError returns the error of the next read.
func nextReadError(ctx context.Context, c *websocket.Conn) error {
	_, _, err := c.Read(ctx)
	return err
}

func TestSharedFailureEjectsAndRepeatsNothing(t *testing.T) {
	forEachPlainPair(t, func(t *testing.T, pp protocolPair) {
		for _, rows := range []int{1, 3} {
			var requests atomic.Int64
			var list []Row
			for i := range rows {
				list = append(list, pp.startRow(t, i+1, func(w http.ResponseWriter, r *http.Request) {
					if r.URL.Path != "/health" {
						requests.Add(1)
					}
					http.Error(w, "no database", http.StatusInternalServerError)
				}))
			}
			p := startProxy(t, "n1", &turnCounter{}, actsTable(1, list...))

			for range 6 {
				if _, body := pp.do(t, "GET", p.url+"/orders", ""); body != "no database\n" {
					t.Errorf("%d rows: body = %q, want the application's", rows, body)
				}
			}
			if sent, blamed := requests.Load(), p.suspected.count(); sent != 6 || blamed != 0 {
				t.Errorf("%d rows: %d requests were sent and %d rows blamed, want 6 and 0", rows, sent, blamed)
			}
		}
	})
}
