package ui

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"orch/agent/api"
	"orch/agent/api/server"
	"orch/agent/api/specfile"
	"orch/fsm"
	"orch/fsm/appspec"
)

// pipeListener accepts in-memory connections, so that tests run in virtual time.
type pipeListener struct {
	conns  chan net.Conn
	closed context.Context
	close  context.CancelFunc
}

func newPipeListener() *pipeListener {
	closed, cancel := context.WithCancel(context.Background())
	return &pipeListener{make(chan net.Conn), closed, cancel}
}

func (l *pipeListener) Addr() net.Addr { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 7490} }
func (l *pipeListener) Close() error   { l.close(); return nil }

func (l *pipeListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed.Done():
		return nil, net.ErrClosed
	}
}

func (l *pipeListener) transport() *http.Transport {
	return &http.Transport{DisableKeepAlives: true, DialContext: func(context.Context, string, string) (net.Conn, error) {
		client, accepted := net.Pipe()
		select {
		case l.conns <- accepted:
			return client, nil
		case <-l.closed.Done():
			return nil, net.ErrClosed
		}
	}}
}

// testCluster is a dashboard for three real API servers that share a state machine without Raft.
type testCluster struct {
	*fsm.Store
	t        testing.TB
	nodes    []*testNode
	server   *Server
	browser  *http.Client
	role     fsm.Role
	applying sync.Mutex
	requests atomic.Int64                     // to all nodes
	written  atomic.Pointer[api.WrittenFiles] // by the containers of every service
}

type testNode struct {
	*testCluster
	// These are nil. They stand in for the methods that no test calls.
	server.Proposer
	server.NodeManager
	server.LogReader
	server.LogSearcher
	server.ImageResolver
	server.KeyManager

	number   int
	listener *pipeListener
	fault    atomic.Value
}

// withCluster runs a test in virtual time, with two revisions of the service web.
func withCluster(t *testing.T, role fsm.Role, test func(*testing.T, *testCluster)) {
	synctest.Test(t, func(t *testing.T) { test(t, startCluster(t, role)) })
}

func startCluster(t testing.TB, role fsm.Role) *testCluster {
	c := &testCluster{Store: fsm.NewStore(), t: t, role: role}
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	c.commit(fsm.InitCluster{ClusterID: "c1", Level: fsm.NewestLevel})
	byAddr := map[string]*testNode{}
	for i := 1; i <= 3; i++ {
		n, ip := &testNode{testCluster: c, number: i, listener: newPipeListener()}, fmt.Sprint("127.0.0.", i)
		c.nodes, byAddr[ip+":1"] = append(c.nodes, n), n
		c.commit(fsm.PutNode{Node: fsm.Node{ID: n.Report().Node, Addr: ip, APIAddr: ip + ":1", RaftAddr: ip + ":2"}})
		backend := server.Backend{
			State: n, Proposer: n, Nodes: n, Status: n, Logs: n, LogSearch: n, ImageResolver: n,
			Keys: n, Unsealer: n, WrittenFiles: n,
		}
		srv := server.New(backend, slog.New(slog.DiscardHandler), server.WithIdentify(n.identify))
		running.Go(func() { srv.Run(t.Context(), n.listener) })
	}
	c.apply("web", 1)
	c.apply("web", 2)
	listener, ready := newPipeListener(), make(chan error, 1)
	c.browser = &http.Client{Transport: listener.transport()}
	c.server = New(Config{Addrs: []string{"127.0.0.1:1"}, Remote: true, User: "ann", Role: role, Timeout: 30 * time.Second,
		Expires: time.Now().Add(time.Hour), Connect: func(addr string) (*api.Client, error) {
			transport := &http.Transport{}
			transport.RegisterProtocol("http", byAddr[addr])
			return api.NewClient(addr, transport), nil
		}}, listener)
	running.Go(func() { ready <- c.server.Run(t.Context(), func() { ready <- nil }) })
	if err := <-ready; err != nil {
		t.Fatal(err)
	}
	return c
}

func (c *testCluster) apply(name string, version int) {
	c.commit(fsm.PutService{Spec: specfile.Normalize(appspec.Spec{Name: name, Image: fmt.Sprint("web:", version), Hosts: []string{name + ".test"},
		Env: map[string]string{"PASSWORD": fmt.Sprint("s3cret", version)}, Scale: appspec.Scale{Min: 1, Max: 10},
		Jobs: map[string]appspec.Job{"report": {Schedule: "0 3 * * *", Command: []string{"true"}}}})})
}

func (c *testCluster) commit(command fsm.Command) {
	c.t.Helper()
	if err := c.tryCommit(command); err != nil {
		c.t.Fatal(err)
	}
}

func (c *testCluster) tryCommit(command fsm.Command) error {
	c.applying.Lock()
	defer c.applying.Unlock()
	data, err := fsm.Encode(time.Now().UnixMilli(), command)
	if err == nil {
		err, _ = c.Apply(c.View().Applied+1, 1, data).(error)
	}
	return err
}

// setFaults sets the faults of the first nodes. An empty one heals the node.
func (c *testCluster) setFaults(faults ...string) {
	for i, fault := range faults {
		c.nodes[i].fault.Store(fault)
	}
}

// RoundTrip is the network between the dashboard and the node.
func (n *testNode) RoundTrip(r *http.Request) (*http.Response, error) {
	n.requests.Add(1)
	fault, path := n.fault.Load(), r.URL.Path
	switch {
	case fault == "dead":
		return nil, &net.OpError{Op: "dial", Err: net.ErrClosed}
	case fault == "hung", fault == "hung stats" && path == "/v1/stats":
		<-r.Context().Done()
		return nil, r.Context().Err()
	case fault == "slow":
		ctx, cancel := context.WithTimeout(r.Context(), 1500*time.Millisecond)
		defer cancel()
		<-ctx.Done()
	}
	if path == "/v1/stats" {
		w := httptest.NewRecorder()
		writeJSON(w, http.StatusOK, api.Stats{WindowMS: 5000})
		return w.Result(), nil
	}
	response, err := n.listener.transport().RoundTrip(r)
	if err == nil && fault == "loses response" && r.Method == "POST" {
		response.Body.Close()
		n.fault.Store("dead")
		return nil, io.ErrUnexpectedEOF
	}
	return response, err
}

func (n *testNode) identify(*http.Request) api.Identity {
	if n.fault.Load() == "revoked" {
		return api.Identity{Refused: api.ErrRemoved}
	}
	return api.Identity{Name: "ann", Role: n.role}
}

func (n *testNode) Status(context.Context) api.Status {
	v := n.View()
	s := api.Status{ClusterID: v.ClusterID, Leader: "n3", Services: api.Services(v, v.Stamp)}
	for _, node := range v.Nodes {
		s.Nodes = append(s.Nodes, api.NodeInfo{ID: node.ID, Status: node.Status})
	}
	switch n.fault.Load() {
	case "leaderless":
		s.Leader = ""
	case "foreign":
		s.ClusterID = "c2"
	}
	return s
}

func (n *testNode) Report() api.Report                                    { return api.Report{Node: fmt.Sprint("n", n.number)} }
func (n *testNode) Ready() error                                          { return nil }
func (n *testNode) CatchUp(context.Context) error                         { return nil }
func (n *testNode) LeaderView(context.Context) (*fsm.State, error)        { return n.View(), nil }
func (n *testNode) Propose(_ context.Context, c fsm.Command) (any, error) { return nil, n.tryCommit(c) }

func (n *testNode) Image(context.Context, appspec.Spec, string) (api.ResolvedImage, error) {
	return api.ResolvedImage{}, nil
}

func (n *testNode) Seal(s appspec.Spec) (appspec.Spec, error)   { return s, nil }
func (n *testNode) Unseal(s appspec.Spec) (appspec.Spec, error) { return s, nil }

func (n *testNode) WrittenFiles(context.Context, api.WrittenFilesQuery) api.WrittenFiles {
	if files := n.written.Load(); files != nil {
		return *files
	}
	return api.WrittenFiles{}
}

func (n *testNode) DrainNode(_ context.Context, id string, within time.Duration, by string) error {
	return n.tryCommit(fsm.DrainNode{ID: id, Deadline: time.Now().Add(within).UnixMilli(), By: by})
}

// Logs writes one line through n1, two through n2, and three through n3.
func (n *testNode) Logs(ctx context.Context, q api.LogQuery, w io.Writer) error {
	for i := 1; i <= n.number; i++ {
		fmt.Fprintf(w, "%s/1 | 2026-01-01T00:00:0%dZ line %[2]d\n", q.Service, i)
	}
	<-ctx.Done()
	return nil
}

// open sends a request such as "GET /" as a page that has logged in, with pairs of extra headers.
func (c *testCluster) open(route, body string, headers ...string) *http.Response {
	c.t.Helper()
	method, path, _ := strings.Cut(route, " ")
	r, _ := http.NewRequestWithContext(c.t.Context(), method, "http://127.0.0.1:7490"+path, strings.NewReader(body))
	r.Header.Set("Authorization", "Bearer "+c.server.token)
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	r.Host = r.Header.Get("Host")
	response, err := c.browser.Do(r)
	if err != nil {
		c.t.Fatal(err)
	}
	return response
}

// expect checks that the status and body of a response contain want, and no environment value.
func (c *testCluster) expect(want, route, body string, headers ...string) []byte {
	c.t.Helper()
	response := c.open(route, body, headers...)
	defer response.Body.Close()
	text, _ := io.ReadAll(response.Body)
	if got := response.Status + " " + string(text); !strings.Contains(got, want) || strings.Contains(got, "s3cret") {
		c.t.Fatalf("%s %.200s %q = %s, want %q and no secret", route, body, headers, got, want)
	}
	return text
}

func call[T any](c *testCluster, route, body string) (out T) {
	c.t.Helper()
	if err := json.Unmarshal(c.expect("200 OK", route, body), &out); err != nil {
		c.t.Fatal(err)
	}
	return out
}

// watch polls as an open page does, and returns the last snapshot.
func (c *testCluster) watch(d time.Duration) snapshot {
	c.t.Helper()
	for end := time.Now().Add(d); ; time.Sleep(250 * time.Millisecond) {
		if s := call[snapshot](c, "GET /api/snapshot", ""); !time.Now().Before(end) {
			return s
		}
	}
}
