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
)

// TestCrashFailsNoGET: a row that is made to fail under a load of GETs is out of
// rotation before any of them fails.
func TestCrashFailsNoGET(t *testing.T) { onBothPaths(t, testCrashFailsNoGET) }

func testCrashFailsNoGET(t *testing.T) {
	var crashed [3]atomic.Bool
	var after [3]atomic.Int64
	var list []Row
	for i := range crashed {
		list = append(list, startBackend(t, i+1, func(w http.ResponseWriter, r *http.Request) {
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
				resp, err := testClient.Get(p.url + "/api/v1/photos")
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
	t.Cleanup(testClient.CloseIdleConnections)
	awaitCount(t, &sent, 200)
	if resp, body := doRequest(t, "POST", p.url+"/crash", ""); resp.StatusCode != http.StatusOK {
		t.Fatalf("%s %s", resp.Status, body)
	}
	awaitCount(t, &sent, sent.Load()+1000)
	cancel()
	wg.Wait()
	if failed.Load() > 0 {
		t.Errorf("%d of %d failed", failed.Load(), sent.Load())
	}
	if p.suspected.count() == 0 {
		t.Error("the leader was not told")
	}
	for i := range crashed {
		// Each of the 16 may have been on its way there, with the question after it.
		if n := after[i].Load(); n > 64 {
			t.Errorf("row %d was asked %d times after its crash", i+1, n)
		}
	}
}

// TestSlowHealthCheckIsNotACrash: a row that answers 500 is asked for its health, and has the time
// that its service gives it to answer.
func TestSlowHealthCheckIsNotACrash(t *testing.T) { onBothPaths(t, testSlowHealthCheckIsNotACrash) }

func testSlowHealthCheckIsNotACrash(t *testing.T) {
	slow := startBackend(t, 1, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/health" {
			<-time.After(2 * defaultHealthTimeout)
			return
		}
		w.WriteHeader(http.StatusInternalServerError)
	})
	for limit, blamed := range map[time.Duration]int{0: 1, testTimeout: 0} {
		table := actsTable(1, slow)
		table.Services[0].HealthTimeout = limit
		p := startProxy(t, "n1", &turnCounter{}, table)
		if resp, _ := doRequest(t, "POST", p.url+"/api/v1/photos", "x"); resp.StatusCode != http.StatusInternalServerError {
			t.Errorf("with %v for an answer: %s", limit, resp.Status)
		}
		if n := p.suspected.count(); n != blamed {
			t.Errorf("with %v for an answer: %d are blamed", limit, n)
		}
	}
}

// TestNoCrashDetectionWithoutHealthCheck: the 500 of a row that has none, or not the path that nobody has
// named, is its own, and nobody is blamed.
func TestNoCrashDetectionWithoutHealthCheck(t *testing.T) { onBothPaths(t, testNoCrashDetectionWithoutHealthCheck) }

func testNoCrashDetectionWithoutHealthCheck(t *testing.T) {
	unasked := startBackend(t, 1, func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusInternalServerError) })
	unasked.Unasked = true
	pathless := startBackend(t, 1, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == defaultHealthPath {
			http.NotFound(w, r)
			return
		}
		w.WriteHeader(http.StatusInternalServerError)
	})
	pathless.HealthPath = defaultHealthPath
	for _, row := range []Row{unasked, pathless} {
		p := startProxy(t, "n1", &turnCounter{}, actsTable(1, row, startBackend(t, 2, nil)))
		if resp, _ := doRequest(t, "GET", p.url+"/api/v1/photos", ""); resp.StatusCode != http.StatusInternalServerError || p.suspected.count() > 0 {
			t.Errorf("%+v: %s, suspected %v", row, resp.Status, p.suspected.rows)
		}
	}
}

// awaitCount waits until a count is reached.
func awaitCount(t *testing.T, n *atomic.Int64, want int64) {
	t.Helper()
	deadline := time.Now().Add(20 * time.Second)
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	for n.Load() < want {
		if time.Now().After(deadline) {
			t.Fatalf("%d of %d after 20 s", n.Load(), want)
		}
		<-tick.C
	}
}

// blockedTurns turns are never answered.
type blockedTurns struct{}

func (blockedTurns) Take(ctx context.Context, _ TakeRequest) (uint64, error) {
	<-ctx.Done()
	return 0, ctx.Err()
}

func (blockedTurns) Suspect(string, int, uint64, string) {}

// TestBlockedTurnSourceDelaysOnlyFirstRequest cost the first requests a wait, and the others none.
func TestBlockedTurnSourceDelaysOnlyFirstRequest(t *testing.T) {
	for _, mode := range []string{"leased", "exact"} {
		turns := newTurnAllocator("acts", "n1", blockedTurns{}, new(atomic.Uint64))
		ctx, cancel := context.WithCancel(t.Context())
		kept := make(chan struct{})
		go func() { defer close(kept); turns.runRefiller(ctx) }()
		if _, source := turns.take(ctx, mode == "exact"); source != Local {
			t.Errorf("%s: %s", mode, source)
		}
		start := time.Now()
		for range 1000 {
			if _, source := turns.take(ctx, mode == "exact"); source != Local {
				t.Errorf("%s: %s", mode, source)
			}
		}
		if took := time.Since(start); took > leaseWaitTimeout {
			t.Errorf("%s: 1000 further turns took %v", mode, took)
		}
		cancel()
		<-kept
	}
}

// TestWebSocketOutlivesTheDrain: it goes on after the node has been told to end, until
// the row closes it.
func TestWebSocketOutlivesTheDrain(t *testing.T) {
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
			t.Fatal("it does not stop")
		}
	}
	for i := range 20 {
		if got := echo(fmt.Sprint(i)); got != fmt.Sprint(i) {
			t.Fatalf("while it drains: %s", got)
		}
	}
	if got := echo("end"); websocket.CloseStatus(nextReadError(ctx, c)) != websocket.StatusGoingAway && !strings.Contains(got, "StatusGoingAway") {
		t.Errorf("at the end: %s", got)
	}
	<-stopped
}

// nextReadError is what a further read ends with.
func nextReadError(ctx context.Context, c *websocket.Conn) error {
	_, _, err := c.Read(ctx)
	return err
}
