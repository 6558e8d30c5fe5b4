package api

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"orch/fsm"
	"orch/fsm/appspec"
	"orch/scripts/testkit/memnet"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// fakeNode has a real store but no Raft. It is the leader, or forwards to one.
type fakeNode struct {
	*fsm.Store
	Recoverer // covered by the end-to-end tests, as are the next three
	noImages
	CertificateService
	FaultInjector
	mu           sync.Mutex
	index        uint64
	isLeader     bool
	leader       *Client
	suspects     []RowRef
	image        string // the ID that every image resolves to
	rateLimited  bool   // too many joins have failed
	joinResults  []error
	execCanceled chan struct{} // closed when a command's client has disconnected
}

// noImages is a node without images.
type noImages struct{}

func (noImages) InspectImage(context.Context, string) (ImageDetails, error) {
	return ImageDetails{}, ErrBadRequest
}
func (noImages) SendImage(context.Context, string, int, io.Writer) error { return ErrBadRequest }
func (noImages) Machine(context.Context, []string) (NodeImageInfo, error) {
	return NodeImageInfo{}, ErrBadRequest
}
func (noImages) OfferImage(context.Context, ImageOffer) (ImageUploadPlan, error) {
	return ImageUploadPlan{}, ErrBadRequest
}
func (noImages) PushImage(context.Context, ImageOffer) error { return ErrBadRequest }
func (noImages) ReceiveLayer(context.Context, string, string, int64, int64, io.Reader) error {
	return ErrBadRequest
}
func (noImages) Login(context.Context, string, string, string) (fsm.PutRegistry, error) {
	return fsm.PutRegistry{}, ErrBadRequest
}

// asAdmin authenticates every caller as both an admin and a node.
var asAdmin = WithIdentify(func(*http.Request) Identity {
	return Identity{Name: "root on n1", Role: fsm.RoleAdmin, Node: "n1"}
})

func (n *fakeNode) Image(context.Context, appspec.Spec, string) (ResolvedImage, error) {
	return ResolvedImage{Image: fsm.Image{ID: n.image}}, nil
}

func (n *fakeNode) ProposeHere(_ context.Context, c fsm.Command) (any, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if !n.isLeader {
		return nil, ErrNoLeader
	}
	n.index++
	data, err := fsm.Encode(int64(n.index)*1000, c)
	if err != nil {
		return nil, err
	}
	result := n.Apply(n.index, 1, data)
	if err, ok := result.(error); ok {
		return nil, err
	}
	return result, nil
}

func (n *fakeNode) Propose(ctx context.Context, c fsm.Command) (any, error) {
	if n.leader != nil {
		return n.leader.Propose(ctx, c)
	}
	return n.ProposeHere(ctx, c)
}

func (n *fakeNode) CatchUp(context.Context) error { return nil }

func (n *fakeNode) Init(context.Context, string) (Admission, error) {
	return Admission{ClusterID: "c1", Nodes: n.View().Nodes}, nil
}
func (n *fakeNode) Join(_ context.Context, addr, _ string) (Admission, error) {
	return Admission{}, fmt.Errorf("%w: address %q", ErrBadRequest, addr)
}
func (n *fakeNode) CheckSupported(_ context.Context, c fsm.Command) error {
	if level, key := fsm.RequiredLevel(c); level > n.View().AtLevel() {
		return fmt.Errorf("%w: %s", fsm.ErrLevel, key)
	}
	return nil
}
func (n *fakeNode) FinishUpgrade(ctx context.Context, by string) (Upgrade, error) {
	_, err := n.Propose(ctx, fsm.SetLevel{Level: fsm.NewestLevel, Seen: n.View().Applied, By: by})
	return Upgrade{Level: n.View().AtLevel(), To: fsm.NewestLevel, Waits: []string{}}, err
}
func (n *fakeNode) Leave(context.Context, string) error { return nil }
func (n *fakeNode) RemoveNode(ctx context.Context, id string, _ bool, by string) error {
	_, err := n.Propose(ctx, fsm.RemoveNode{ID: id, By: by})
	return err
}
func (n *fakeNode) DrainNode(ctx context.Context, id string, within time.Duration, by string) error {
	_, err := n.Propose(ctx, fsm.DrainNode{ID: id, Deadline: n.View().Stamp + within.Milliseconds(), By: by})
	return err
}
func (n *fakeNode) Archive(_ context.Context, stale bool) ([]byte, error) {
	if !stale {
		return nil, ErrNoLeader
	}
	return []byte("bytes"), nil
}
func (n *fakeNode) Transfer(context.Context, string, string) error { return ErrNoLeader }
func (n *fakeNode) Status(context.Context) Status {
	v := n.View()
	return Status{
		ClusterID: v.ClusterID, Leader: "n1", Term: 1, CommitIndex: v.Applied, Quorum: true, TurnMode: "leased", Services: Services(v, v.Stamp),
		Nodes:    []NodeInfo{{ID: "n1", Addr: "10.0.0.1", ProxyAddr: "10.0.0.1:80", Role: "leader", Status: fsm.NodeAlive, AppliedIndex: v.Applied, Version: "v1"}},
		Pending:  []Pending{{What: "relaunch acts/1", Reason: "exit code 1", DueInMS: 500}},
		Impaired: []Impairment{}, Upgrade: UpgradeOf(v, map[string]Report{"n1": n.Report()}),
	}
}
func (n *fakeNode) Report() Report { return Report{Node: "n1", Version: "v1", InFlight: []Load{}} }
func (n *fakeNode) Ready() error   { return errors.New("catching up") }
func (n *fakeNode) Logs(_ context.Context, q LogQuery, w io.Writer) error {
	_, err := fmt.Fprintf(w, "%s/%d | hello\n", q.Service, q.Number)
	return err
}

func (n *fakeNode) Probe(_ context.Context, r RowRef) (ProbeResult, error) {
	if r.Number != 1 {
		return ProbeResult{}, fsm.ErrNoSuchRow
	}
	return ProbeResult{Reason: "timeout 1s", Silent: true}, nil
}
func (n *fakeNode) Suspect(r RowRef) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.suspects = append(n.suspects, r)
}

// serve runs a server of n and returns a client of its socket.
func serve(t *testing.T, n wholeNode) *Client { return serveAs(t, n, asAdmin) }

func serveAs(t *testing.T, n wholeNode, caller Option) *Client {
	t.Helper()

	path := filepath.Join(t.TempDir(), "s")
	l, err := net.Listen("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	c := NewClient(path, nil)
	runServer(t, newTestServer(n, caller), l, c)
	return c
}

// serveInMemory is like serve, for tests in virtual time, which stands still while a real socket is read.
func serveInMemory(t *testing.T, n wholeNode) *Client {
	t.Helper()
	const addr = "10.0.0.1:7480"
	network := memnet.New()
	network.SetLatency(time.Millisecond) // so that an endless exchange of requests reaches its deadline
	host := network.Host("10.0.0.1")
	l, err := host.Listen(addr)
	if err != nil {
		t.Fatal(err)
	}
	dial := func(ctx context.Context, _, addr string) (net.Conn, error) { return host.Dial(ctx, addr) }
	c := NewClient(addr, &http.Transport{DialContext: dial})
	runServer(t, newTestServer(n, asAdmin), l, c)
	return c
}

// runServer serves until the test ends, and then closes the client and stops the server.
func runServer(t *testing.T, s *Server, l net.Listener, c *Client) {
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- s.Run(ctx, l) }()
	t.Cleanup(func() {
		c.Close()
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
}

// startLeader serves a one-node cluster with one healthy row of acts.
func startLeader(t *testing.T) (*fakeNode, *Client) {
	t.Helper()
	n := newLeader(t)
	return n, serve(t, n)
}

// newLeader returns the node of startLeader, without a server.
func newLeader(t *testing.T) *fakeNode {
	t.Helper()
	n := &fakeNode{Store: fsm.NewStore(), isLeader: true}
	for _, c := range []fsm.Command{
		fsm.InitCluster{ClusterID: "c1"},
		fsm.PutNode{Node: fsm.Node{ID: "n1", Addr: "10.0.0.1", RaftAddr: "r", APIAddr: "a"}},
		fsm.PutService{Spec: appspec.Spec{Name: "acts", Image: "acts:1"}.WithDefaults()},
		fsm.Place{Service: "acts", Number: 1, Node: "n1", Port: 8000},
		fsm.Observe{Node: "n1", Service: "acts", Number: 1, Generation: 1, Phase: fsm.Running},
	} {
		if _, err := n.ProposeHere(t.Context(), c); err != nil {
			t.Fatal(err)
		}
	}
	row, _ := n.View().Container("acts", 1)
	if _, err := n.ProposeHere(t.Context(), fsm.SetStatus{Row: row.Row(), Status: true, Reason: "healthy"}); err != nil {
		t.Fatal(err)
	}
	return n
}

// Scripts rely on these names and types.
func TestJSONKeysAreStable(t *testing.T) {
	_, c := startLeader(t)
	for path, want := range map[string]string{
		"/v1/ps": `[{"service":"acts","number":1,"node":"n1","addr":"10.0.0.1:8000","port":8000,"status":true,"turn":1,"generation":1,"phase":"running","image":"acts:1","reason":"healthy","code":"other",` +
			`"state":"healthy","started":"1970-01-01T00:00:04Z","restarts":0}]`,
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
		"too many":           {c.Scale(t.Context(), "acts", 99), fsm.ErrOutOfRange},
		"unknown service":    {c.Scale(t.Context(), "none", 1), fsm.ErrNoSuchService},
		"unknown to delete":  {c.Delete(t.Context(), "none"), fsm.ErrNoSuchService},
		"an invalid spec":    {c.Apply(t.Context(), appspec.Spec{Name: "A"}, ApplyOptions{}), ErrBadRequest},
		"an invalid address": {func() error { _, err := c.Join(t.Context(), "x", "t"); return err }(), ErrBadRequest},
		"logs of no service": {c.Logs(t.Context(), LogQuery{Service: "none"}, io.Discard), fsm.ErrNoSuchService},
	} {
		if !errors.Is(x.err, x.want) {
			t.Errorf("%s: %v, want %v", name, x.err, x.want)
		}
	}
	if v, err := c.Probe(t.Context(), RowRef{Service: "acts", Number: 1}); v != (ProbeResult{Reason: "timeout 1s", Silent: true}) || err != nil {
		t.Errorf("probe: %+v %v", v, err)
	}
	if v, err := c.Probe(t.Context(), RowRef{Service: "acts", Number: 2}); err == nil {
		t.Errorf("probing an unknown row = %+v, want an error", v)
	}
	if err := c.Suspect(t.Context(), RowRef{Service: "acts", Number: 1, Generation: 1}); err != nil || len(follower.suspects) != 1 {
		t.Errorf("suspect: %v %v", err, follower.suspects)
	}
}

// TestRetry checks how long this takes.
func TestNoLeaderErrorSaysWhatToDo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := serveInMemory(t, &fakeNode{Store: fsm.NewStore()})
		err := c.Scale(t.Context(), "acts", 3)
		if !errors.Is(err, ErrNoLeader) || !strings.Contains(err.Error(), "orchctl status") {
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
	var e Event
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
		var body struct{ Error *Error }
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

func TestDashboardShowsTheTable(t *testing.T) {
	n, _ := startLeader(t)
	w := httptest.NewRecorder()
	DashboardHandler(n, n, nil).ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/", nil))
	for _, want := range []string{"acts/1", "8000", "True", "Leader n1", "relaunch acts/1", "500 ms"} {
		if !strings.Contains(w.Body.String(), want) {
			t.Errorf("no %q in %s", want, w.Body)
		}
	}
}

// A reason can come from a container, so it must be escaped.
func TestDashboardEscapesContainerText(t *testing.T) {
	n, _ := startLeader(t)
	row, _ := n.View().Container("acts", 1)
	if _, err := n.ProposeHere(t.Context(), fsm.SetStatus{Row: row.Row(), Reason: "<script>alert(1)</script>"}); err != nil {
		t.Fatal(err)
	}
	w := httptest.NewRecorder()
	DashboardHandler(n, n, nil).ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/", nil))
	if body := w.Body.String(); strings.Contains(body, "<script") || !strings.Contains(body, "&lt;script&gt;") || strings.Contains(body, "http://") || strings.Contains(body, "https://") {
		t.Errorf("page = %s, want no script and no external resources", body)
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
	if err := c.Scale(t.Context(), "acts", 3); !errors.Is(err, ErrBadRequest) || !strings.Contains(err.Error(), "is being deleted") {
		t.Errorf("error = %v, want a bad request that says why", err)
	}
}
