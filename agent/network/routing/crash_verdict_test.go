package routing

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"orch/agent/control/health"
	"orch/fsm"
	"orch/proxy"
	"orch/proxy/turns"
)

// proxyCluster gives a proxy its turns, and notes whether it has reported a row.
type proxyCluster struct{ suspected atomic.Bool }

func (*proxyCluster) Take(context.Context, turns.TakeRequest) (uint64, error) { return 0, nil }
func (c *proxyCluster) Suspect(string, int, uint64, string)                   { c.suspected.Store(true) }

// proxySeesCrash reports whether a proxy blames a row for a 500, if the checks of all rows give a status.
// Status 0 closes the connection.
func proxySeesCrash(t *testing.T, path string, status int) bool {
	container := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.URL.Path != path:
			w.WriteHeader(http.StatusInternalServerError)
		case status == 0:
			panic(http.ErrAbortHandler)
		default:
			w.WriteHeader(status)
		}
	}))
	defer container.Close()

	addr := container.Listener.Addr().String()
	var cluster proxyCluster
	p := proxy.New(proxy.Config{}, &cluster, &cluster)
	p.SetTable(proxy.Table{Index: 1, Services: []proxy.Service{{
		Name: "web", Routes: []string{"/"}, Mode: "exact", HealthPath: path, HealthTimeout: time.Minute, Timeout: time.Minute,
		Rows: []proxy.Row{{Number: 1, Generation: 1, Addr: addr, Direct: true}, {Number: 2, Generation: 1, Addr: addr, Direct: true}},
	}}})

	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	running.Go(func() { p.Run(ctx, listener) })

	request, _ := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+listener.Addr().String()+"/page", nil)
	request.Close = true
	response, err := container.Client().Do(request)
	if err != nil {
		t.Fatal(err)
	}
	response.Body.Close()

	if response.StatusCode != http.StatusInternalServerError {
		t.Fatalf("status = %d, want the container's 500", response.StatusCode)
	}
	return cluster.suspected.Load()
}

// leaderVerdict classifies the first check of a healthy row, with the same meaning of the status.
func leaderVerdict(path string, status int) health.Verdict {
	result := health.Result{Outcome: health.BadResponse, Code: health.CauseOfStatus(status, path, "")}
	switch status {
	case 0:
		result.Outcome = health.NoConnection
	case http.StatusOK:
		result.Outcome = health.Succeeded
	}

	history := health.History{WasHealthy: true}
	return history.Record(health.Check{View: &fsm.State{}, Result: result}, &health.PassedBuilds{})
}

// The proxy cannot import package health, and has its own rule. It keeps no history, so it is compared with a
// leader's first check.
func TestProxyAndLeaderAgreeOnCrashes(t *testing.T) {
	for _, path := range []string{"/api/v1/_health", "/api/v1/_live", "/up"} {
		for _, status := range []int{0, 200, 302, 400, 404, 429, 500, 502, 503} {
			verdict := leaderVerdict(path, status)
			want := verdict == health.Crash || verdict == health.Refused

			if got := proxySeesCrash(t, path, status); got != want {
				t.Errorf("status %d from %s: the proxy sees a crash: %t; the leader's verdict is %q", status, path, got, verdict)
			}
		}
	}
}
