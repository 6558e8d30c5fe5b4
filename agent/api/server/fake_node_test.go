package server

import (
	"context"
	"crypto"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"orch/agent/api"
	"orch/fsm"
	"orch/fsm/appspec"
	"orch/scripts/testkit/memnet"
)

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
	leader       *api.Client
	suspects     []api.RowRef
	image        string // the ID that every image resolves to
	rateLimited  bool   // too many joins have failed
	joinResults  []error
	execCanceled chan struct{} // closed when a command's client has disconnected
}

func (n *fakeNode) Image(context.Context, appspec.Spec, string) (api.ResolvedImage, error) {
	return api.ResolvedImage{Image: fsm.Image{ID: n.image}}, nil
}

func (n *fakeNode) ProposeHere(_ context.Context, c fsm.Command) (any, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if !n.isLeader {
		return nil, api.ErrNoLeader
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

func (n *fakeNode) Init(context.Context, string) (api.Admission, error) {
	return api.Admission{ClusterID: "c1", Nodes: n.View().Nodes}, nil
}

func (n *fakeNode) Join(_ context.Context, addr, _ string) (api.Admission, error) {
	return api.Admission{}, fmt.Errorf("%w: address %q", api.ErrBadRequest, addr)
}

func (n *fakeNode) CheckSupported(_ context.Context, c fsm.Command) error {
	if level, key := fsm.RequiredLevel(c); level > n.View().AtLevel() {
		return fmt.Errorf("%w: %s", fsm.ErrLevel, key)
	}
	return nil
}

func (n *fakeNode) FinishUpgrade(ctx context.Context, by string) (api.Upgrade, error) {
	_, err := n.Propose(ctx, fsm.SetLevel{Level: fsm.NewestLevel, Seen: n.View().Applied, By: by})
	return api.Upgrade{Level: n.View().AtLevel(), To: fsm.NewestLevel, Waits: []string{}}, err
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
		return nil, api.ErrNoLeader
	}
	return []byte("bytes"), nil
}

func (n *fakeNode) Transfer(context.Context, string, string) error { return api.ErrNoLeader }

func (n *fakeNode) Status(context.Context) api.Status {
	v := n.View()
	return api.Status{
		ClusterID: v.ClusterID, Leader: "n1", Term: 1, CommitIndex: v.Applied, Quorum: true, TurnMode: "leased", Services: api.Services(v, v.Stamp),
		Nodes:    []api.NodeInfo{{ID: "n1", Addr: "10.0.0.1", ProxyAddr: "10.0.0.1:80", Role: "leader", Status: fsm.NodeAlive, AppliedIndex: v.Applied, Version: "v1"}},
		Pending:  []api.Pending{{What: "relaunch acts/1", Reason: "exit code 1", DueInMS: 500}},
		Impaired: []api.Impairment{}, Upgrade: api.UpgradeOf(v, map[string]api.Report{"n1": n.Report()}),
	}
}

func (n *fakeNode) Report() api.Report {
	return api.Report{Node: "n1", Version: "v1", InFlight: []api.Load{}}
}

func (n *fakeNode) Ready() error { return errors.New("catching up") }

func (n *fakeNode) Logs(_ context.Context, q api.LogQuery, w io.Writer) error {
	_, err := fmt.Fprintf(w, "%s/%d | hello\n", q.Service, q.Number)
	return err
}

func (n *fakeNode) Probe(_ context.Context, r api.RowRef) (api.ProbeResult, error) {
	if r.Number != 1 {
		return api.ProbeResult{}, fsm.ErrNoSuchRow
	}
	return api.ProbeResult{Reason: "timeout 1s", Silent: true}, nil
}

func (n *fakeNode) Suspect(r api.RowRef) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.suspects = append(n.suspects, r)
}

func (*fakeNode) Recovery(context.Context) (api.Recovery, error) {
	return api.Recovery{}, api.ErrNotMember
}

func (*fakeNode) Recover(context.Context, api.RecoverRequest, string) (api.Recovery, error) {
	return api.Recovery{}, api.ErrNotMember
}

func (*fakeNode) Follow(context.Context, api.FollowRequest) error { return api.ErrNotMember }

// fakeNode has no keys, so most authentication requests fail.
func (*fakeNode) Admit(context.Context, api.AdmitRequest, string) (api.Admitted, error) {
	return api.Admitted{}, api.ErrNotMember
}

func (*fakeNode) Trust(context.Context) (api.Trust, error) { return api.Trust{}, api.ErrNotMember }

func (*fakeNode) JoinToken(context.Context) (api.JoinToken, error) {
	return api.JoinToken{}, api.ErrNotMember
}

func (*fakeNode) NewJoinToken(context.Context, api.TokenRequest, string) (api.JoinToken, error) {
	return api.JoinToken{}, api.ErrNotMember
}

func (*fakeNode) Grant(context.Context, api.GrantRequest, string) (api.Granted, error) {
	return api.Granted{}, api.ErrNotMember
}

func (n *fakeNode) BeginAttempt(string) (func(error), error) {
	if n.rateLimited {
		return nil, fmt.Errorf("%w: wait 7s", api.ErrTooMany)
	}
	return func(err error) { n.joinResults = append(n.joinResults, err) }, nil
}

func (*fakeNode) Unconfirmed(context.Context) []string { return []string{"n7"} }

func (*fakeNode) Revoke(context.Context, string, string) error { return fsm.ErrNoSuchUser }

func (*fakeNode) RotateGossip(context.Context, string) error { return api.ErrNotMember }

func (*fakeNode) RotateCA(context.Context, string, crypto.PublicKey) (api.Rotated, error) {
	return api.Rotated{}, api.ErrNotMember
}

func (*fakeNode) Seal(s appspec.Spec) (appspec.Spec, error) { return s, nil }

func (*fakeNode) RemoveVoter(context.Context, string) error { return api.ErrNoLeader }

func (n *fakeNode) CrashLogs(_ context.Context, q api.LogQuery) ([]api.CrashLog, error) {
	return []api.CrashLog{{Service: q.Service, Number: q.Number, How: "exit code 3"}}, nil
}

// Exec echoes its input and then prints the new terminal size. The command "wait" runs until the
// client disconnects.
func (n *fakeNode) Exec(ctx context.Context, o api.ExecRequest, streams api.ExecStreams) (int, error) {
	if err := o.Check(); err != nil {
		return 0, err
	}
	if o.Service == "nothing" {
		return 0, fmt.Errorf("%w: %q", fsm.ErrNoSuchService, o.Service)
	}
	if o.Command[0] == "slow" {
		streams.ReportWait("pulling")
		fmt.Fprint(streams.Out, "reports: ", streams.OnWait != nil)
		return 0, nil
	}
	if o.Command[0] == "wait" {
		fmt.Fprint(streams.Out, "waits")
		<-ctx.Done()
		close(n.execCanceled)
		return 137, nil
	}
	if o.Own {
		fmt.Fprint(streams.Err, "one-off: ")
	}
	if o.Revision != 0 {
		fmt.Fprintf(streams.Err, "revision %d of ", o.Revision)
	}
	fmt.Fprintf(streams.Err, "%s/%d %q %v", o.Service, o.Number, o.Command, o.Size)
	if streams.In != nil {
		io.Copy(streams.Out, streams.In)
	}
	if o.Terminal {
		fmt.Fprint(streams.Out, <-streams.Resized)
	}
	return 3, nil
}

// LeaderView implements StateReader.
func (n *fakeNode) LeaderView(ctx context.Context) (*fsm.State, error) { return n.View(), ctx.Err() }

// noImages is a node without images.
type noImages struct{}

func (noImages) InspectImage(context.Context, string) (api.ImageDetails, error) {
	return api.ImageDetails{}, api.ErrBadRequest
}

func (noImages) SendImage(context.Context, string, int, io.Writer) error { return api.ErrBadRequest }

func (noImages) Machine(context.Context, []string) (api.NodeImageInfo, error) {
	return api.NodeImageInfo{}, api.ErrBadRequest
}

func (noImages) OfferImage(context.Context, api.ImageOffer) (api.ImageUploadPlan, error) {
	return api.ImageUploadPlan{}, api.ErrBadRequest
}

func (noImages) PushImage(context.Context, api.ImageOffer) error { return api.ErrBadRequest }

func (noImages) ReceiveLayer(context.Context, string, string, int64, int64, io.Reader) error {
	return api.ErrBadRequest
}

func (noImages) Login(context.Context, string, string, string) (fsm.PutRegistry, error) {
	return fsm.PutRegistry{}, api.ErrBadRequest
}

// wholeNode is a backend in one value, so that a test can embed a fakeNode and override a method.
type wholeNode interface {
	StateReader
	Proposer
	Upgrader
	Joiner
	NodeManager
	QuorumManager
	Recoverer
	StatusReporter
	LogReader
	Executor
	SnapshotExporter
	Prober
	Admitter
	UserManager
	KeyManager
	ImageResolver
	ImageSource
	ImageReceiver
	CertificateService
	FaultInjector
}

func newTestServer(n wholeNode, options ...Option) *Server {
	b := Backend{
		State: n, Proposer: n, Upgrader: n, Joiner: n, Nodes: n, Quorum: n, Recoverer: n, Status: n, Logs: n,
		Executor: n, Snapshots: n, Prober: n, Admitter: n, Users: n, Keys: n, ImageResolver: n, ImageSource: n,
		ImageReceiver: n, Certificates: n, Faults: n,
	}
	b.ImageVolumes, _ = n.(ImageVolumeReader)
	b.Unplaced, _ = n.(UnplacedLister)
	return New(b, slog.New(slog.DiscardHandler), options...)
}

func withVolumePeer(p VolumePeer) Option { return func(s *Server) { s.backend.VolumePeer = p } }

// clientThrough returns a client whose requests go to a transport in place of the network.
func clientThrough(transport http.RoundTripper) *api.Client {
	outer := &http.Transport{}
	outer.RegisterProtocol("http", transport)
	return api.NewClient("n1", outer)
}

// clientOfHandler returns a client whose requests go straight to a handler.
func clientOfHandler(h http.HandlerFunc) *api.Client { return clientThrough(inProcessTransport{h}) }

type writeFunc func([]byte) (int, error)

func (f writeFunc) Write(b []byte) (int, error) { return f(b) }

// inProcessTransport calls a handler without a network, so that timeouts take virtual time.
type inProcessTransport struct{ http.Handler }

func (h inProcessTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	if err := r.Context().Err(); err != nil {
		return nil, err
	}
	return w.Result(), nil
}

// asAdmin authenticates every caller as both an admin and a node.
var asAdmin = WithIdentify(func(*http.Request) api.Identity {
	return api.Identity{Name: "root on n1", Role: fsm.RoleAdmin, Node: "n1"}
})

// serve runs a server of n and returns a client of its socket.
func serve(t *testing.T, n wholeNode) *api.Client { return serveAs(t, n, asAdmin) }

func serveAs(t *testing.T, n wholeNode, caller Option) *api.Client {
	t.Helper()

	path := filepath.Join(t.TempDir(), "s")
	l, err := net.Listen("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	c := api.NewClient(path, nil)
	runServer(t, newTestServer(n, caller), l, c)
	return c
}

// serveInMemory is like serve, for tests in virtual time, which stands still while a real socket is read.
func serveInMemory(t *testing.T, n wholeNode) *api.Client {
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
	c := api.NewClient(addr, &http.Transport{DialContext: dial})
	runServer(t, newTestServer(n, asAdmin), l, c)
	return c
}

// runServer serves until the test ends, and then closes the client and stops the server.
func runServer(t *testing.T, s *Server, l net.Listener, c *api.Client) {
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
func startLeader(t *testing.T) (*fakeNode, *api.Client) {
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
