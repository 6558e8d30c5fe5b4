package server

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"

	"go.uber.org/goleak"

	"orch/agent/api"
	"orch/fsm"
	"orch/fsm/appspec"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// Scripts rely on these names and types.
func TestJSONKeysAreStable(t *testing.T) {
	_, c := startLeader(t)
	for path, want := range map[string]string{
		"/v1/ps": `[{"service":"acts","number":1,"node":"n1","addr":"10.0.0.1:8000","port":8000,"status":true,"turn":1,"generation":1,"phase":"running","image":"acts:1","reason":"healthy","code":"other",` +
			`"state":"healthy","started":"1970-01-01T00:00:04Z","restarts":0,"steady_in_ms":10000}]`,
		"/v1/nodes": `[{"id":"n1","addr":"10.0.0.1","proxy_addr":"10.0.0.1:80","role":"leader","status":"alive","applied_index":6,"version":"v1"}]`,
		"/v1/status": `{"cluster_id":"c1","leader":"n1","term":1,"commit_index":6,"quorum":true,"turn_mode":"leased",` +
			`"services":[{"name":"acts","desired":0,"healthy":1,"min":1,"max":10,"turn":0,"requests_in_window":0,"scale_reason":"","rollout":{"revision":1,"outcome":"rolling","reason":"","runs":1},` +
			`"project":"","state":"updating","cause":"","image":"acts:1","ready":1,"routes":["/"],"container_port":8000}],` +
			`"nodes":[{"id":"n1","addr":"10.0.0.1","proxy_addr":"10.0.0.1:80","role":"leader","status":"alive","applied_index":6,"version":"v1"}],` +
			`"pending":[{"what":"relaunch acts/1","reason":"exit code 1","due_in_ms":500}],"impaired":[],"upgrade":{"level":1,"to":1,"waits":[]},"votes":{"all":0,"able":0,"may_lose":0}}`,
		"/v1/events?since=5": `{"index":6,"at":"1970-01-01T00:00:06Z","kind":"healthy","service":"acts","number":1,"node":"n1","reason":"healthy","code":"other"}`,
	} {
		body, err := c.Get(t.Context(), path)
		if err != nil {
			t.Fatal(err)
		}
		if got := strings.TrimSpace(string(body)); got != want {
			t.Errorf("%s\n got %s\nwant %s", path, got, want)
		}
	}
}

// Results and error sentinels survive one hop through a follower.
func TestForwardingPreservesResultsAndErrors(t *testing.T) {
	leader, toLeader := startLeader(t)
	follower := &fakeNode{Store: leader.Store, leader: toLeader}
	c := serve(t, follower)
	for i := range 3 {
		turn, err := toLeader.Propose(t.Context(), fsm.TakeTurns{Service: "acts", Node: "n1", Epoch: 1 << 62, Seq: uint64(i + 1), Count: 7})
		if err != nil || turn != uint64(7*i) {
			t.Fatalf("turn %v, %v; want %d", turn, err, 7*i)
		}
	}
	if err := c.Scale(t.Context(), "acts", 3); err != nil || leader.View().Services[0].Manual != 3 {
		t.Errorf("scale: %v", err)
	}
	for name, x := range map[string]struct {
		err  error
		want error
	}{
		"too many":          {c.Scale(t.Context(), "acts", 99), fsm.ErrOutOfRange},
		"unknown service":   {c.Scale(t.Context(), "none", 1), fsm.ErrNoSuchService},
		"unknown to delete": {c.Delete(t.Context(), "none"), fsm.ErrNoSuchService},
		"an invalid spec":   {c.Apply(t.Context(), appspec.Spec{Name: "A"}, api.ApplyOptions{}), api.ErrBadRequest},
		"an invalid address": {func() error { _, err := c.Join(t.Context(), "x", "t"); return err }(),
			api.ErrBadRequest},
		"logs of no service": {c.Logs(t.Context(), api.LogQuery{Service: "none"}, io.Discard), fsm.ErrNoSuchService},
	} {
		if !errors.Is(x.err, x.want) {
			t.Errorf("%s: %v, want %v", name, x.err, x.want)
		}
	}
	if v, err := c.Probe(t.Context(), api.RowRef{Service: "acts", Number: 1}); v != (api.ProbeResult{Reason: "timeout 1s", Silent: true}) || err != nil {
		t.Errorf("probe: %+v %v", v, err)
	}
	if v, err := c.Probe(t.Context(), api.RowRef{Service: "acts", Number: 2}); err == nil {
		t.Errorf("probing an unknown row = %+v, want an error", v)
	}
	if err := c.Suspect(t.Context(), api.RowRef{Service: "acts", Number: 1, Generation: 1}); err != nil || len(follower.suspects) != 1 {
		t.Errorf("suspect: %v %v", err, follower.suspects)
	}
}

// TestRetry checks how long this takes.
func TestNoLeaderErrorSaysWhatToDo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := serveInMemory(t, &fakeNode{Store: fsm.NewStore()})
		err := c.Scale(t.Context(), "acts", 3)
		if !errors.Is(err, api.ErrNoLeader) || !strings.Contains(err.Error(), "orchctl status") {
			t.Errorf("error = %v, want ErrNoLeader with a hint", err)
		}
	})
}

func TestEventsAreFollowed(t *testing.T) {
	n, c := startLeader(t)
	r, w := io.Pipe()
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- c.Events(ctx, true, 6, w); w.Close() }()
	go n.ProposeHere(ctx, fsm.Note{ID: "x", What: "note", Reason: "later"})
	var e api.Event
	if err := json.NewDecoder(r).Decode(&e); err != nil || e.Kind != "note" || e.Reason != "later" {
		t.Errorf("event = %+v, %v; want the later note", e, err)
	}
	cancel()
	r.Close()
	if err := <-ended; err != nil && !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
}

// Bad requests get the standard error format, and change nothing.
func TestBadRequests(t *testing.T) {
	n, _ := startLeader(t)
	h := newTestServer(n, asAdmin).routes()
	before := n.View().Applied
	for _, c := range []struct {
		method, path, body string
		want               int
	}{
		{"POST", "/v1/services", "{", 400},
		{"POST", "/v1/services", `{"name":"x","image":"y","nme":1}`, 400},
		{"POST", "/v1/services/acts/scale", `{"count":"many"}`, 400},
		{"POST", "/v1/propose", "garbage", 400},
		{"POST", "/v1/propose", strings.Repeat("x", fsm.MaxCommand+1), 413},
		{"POST", "/v1/services", strings.Repeat(" ", maxBody+1), 413},
		{"POST", "/v1/services/acts/scale", `{"count":2} {"count":3}`, 400},
		{"POST", "/v1/services/acts/scale", "", 400},
		{"GET", "/v1/events?since=-1", "", 400},
		{"GET", "/v1/logs?service=acts&tail=x", "", 400},
		{"GET", "/-/ready", "", 503},
	} {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest(c.method, c.path, strings.NewReader(c.body)))
		var body struct{ Error *api.Error }
		if w.Code != c.want || json.Unmarshal(w.Body.Bytes(), &body) != nil || body.Error == nil || body.Error.Message == "" {
			t.Errorf("%s %s %.40s: %d %s, want %d", c.method, c.path, c.body, w.Code, w.Body, c.want)
		}
	}
	if n.View().Applied != before {
		t.Error("a bad request changed the state")
	}
}

// These are the requests that a page in a local browser could send.
func TestWebPagesAreRefused(t *testing.T) {
	n, _ := startLeader(t)
	h := rejectBrowsers(newTestServer(n, asAdmin).routes())
	for _, c := range []struct {
		host, origin string
		want         int
	}{
		{"127.0.0.1:7480", "", 200}, {"[::1]:7480", "", 200}, {"orchd", "", 200},
		{"127.0.0.1:7480", "http://evil.example", 403}, {"127.0.0.1:7480", "null", 403}, {"evil.example:7480", "", 403}, {"", "", 403},
	} {
		r := httptest.NewRequest("POST", "/v1/services/acts/scale", strings.NewReader(`{"count":2}`))
		r.Host = c.host
		if c.origin != "" {
			r.Header.Set("Origin", c.origin)
		}
		w := httptest.NewRecorder()
		h.ServeHTTP(w, r)
		if w.Code != c.want {
			t.Errorf("host %q, origin %q: %d %s, want %d", c.host, c.origin, w.Code, w.Body, c.want)
		}
	}
}

func TestScalingDeletedServiceIsRefused(t *testing.T) {
	n, c := startLeader(t)
	if _, err := n.ProposeHere(t.Context(), fsm.RemoveService{Name: "acts"}); err != nil {
		t.Fatal(err)
	}
	if sv, ok := n.View().Service("acts"); !ok || !sv.Removing {
		t.Fatalf("service = %+v, want it being deleted", sv)
	}
	if err := c.Scale(t.Context(), "acts", 3); !errors.Is(err, api.ErrBadRequest) || !strings.Contains(err.Error(), "is being deleted") {
		t.Errorf("error = %v, want a bad request that says why", err)
	}
}

// A page that uses DNS rebinding cannot read anything.
func TestRequireDirectHost(t *testing.T) {
	h := RequireDirectHost(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {}))
	for host, want := range map[string]int{
		"127.0.0.1:7483": 200, "[::1]:7483": 200, "localhost:7483": 200, "localhost": 200, "[::1]": 200,
		"evil.example:7483": 403, "localhost.evil.example": 403, "127.0.0.1.evil.example:80": 403, "": 200, // browsers always send a Host
	} {
		r := httptest.NewRequest("GET", "/", nil)
		r.Host = host
		w := httptest.NewRecorder()
		if h.ServeHTTP(w, r); w.Code != want {
			t.Errorf("%q: %d, want %d", host, w.Code, want)
		}
	}
}
