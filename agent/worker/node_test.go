package worker_test

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"orch/agent/worker"
	"orch/fsm"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const clusterID = "c-1"

// testNode is one node: a real store behind an in-process log, an engine in memory
// and at most one living worker. Everything happens in a synctest bubble.
type testNode struct {
	t      *testing.T
	store  *fsm.Store
	engine *fakeEngine
	caughtUp chan struct{} // closed: the view is caught up
	logs   *logBuffer

	mu       sync.Mutex
	index    uint64
	leader   bool
	observed []fsm.Observe // accepted reports
	refused  int           // while there was no leader
	frozen   *fsm.State

	crashLogDir string   // folder of last words
	filesDir string   // folder of containers' files
	leaderless bool     // nobody has led for a while
	movedAddrs []string // where containers answer that were started again without a leader

	edit func(*worker.Config)
	w    *worker.Worker
	stop func()
}

var errNoLeader = errors.New("no leader")

// withTestNode runs f on a node n1 with service acts (two nodes, grace 10 s).
func withTestNode(t *testing.T, f func(h *testNode)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		h := &testNode{t: t, store: fsm.NewStore(), engine: newFakeEngine(), caughtUp: make(chan struct{}), logs: &logBuffer{}, leader: true, stop: func() {}}
		close(h.caughtUp)
		h.apply(fsm.InitCluster{ClusterID: clusterID})
		for _, id := range []string{"n1", "n2"} {
			h.apply(fsm.PutNode{Node: fsm.Node{ID: id, Addr: "127.0.0.1", APIAddr: id + ":1", RaftAddr: id + ":2"}})
		}
		h.apply(fsm.PutService{Spec: fsm.Spec{Name: "acts", Image: "acts:1", Env: map[string]string{"B": "2", "A": "1", "C": "http://${ORCH_PROXY}/x", "ORCH_NODE": "liar"},
			User: "1000:1000", Volumes: []fsm.Volume{{Name: "data", Target: "/data"}}}.WithDefaults()})
		defer func() { h.stop() }()
		f(h)
	})
}

// apply commits a command as the leader would.
func (h *testNode) apply(c fsm.Command) any {
	h.t.Helper()
	result := h.commit(c)
	if err, bad := result.(error); bad {
		h.t.Fatalf("%T: %v", c, err)
	}
	return result
}

func (h *testNode) commit(c fsm.Command) any {
	h.t.Helper()
	h.mu.Lock()
	defer h.mu.Unlock()
	data, err := fsm.Encode(time.Now().UnixMilli(), c)
	if err != nil {
		h.t.Fatal(err)
	}
	h.index++
	result := h.store.Apply(h.index, 1, data)
	if err := fsm.Check(h.store.View()); err != nil {
		h.t.Fatal(err)
	}
	return result
}

// Propose is the worker's way to the log.
func (h *testNode) Propose(ctx context.Context, c fsm.Command) (any, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	h.mu.Lock()
	if !h.leader {
		h.refused++
		h.mu.Unlock()
		return nil, errNoLeader
	}
	h.mu.Unlock()
	result := h.commit(c)
	if err, bad := result.(error); bad {
		return nil, err
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if o, ok := c.(fsm.Observe); ok {
		h.observed = append(h.observed, o)
	}
	return result, nil
}

func (h *testNode) setLeader(present bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.leader = present
}

// View is the store's, or an older one while the follower lags.
func (h *testNode) View() *fsm.State {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.frozen != nil {
		return h.frozen
	}
	return h.store.View()
}

func (h *testNode) Subscribe() (<-chan struct{}, func()) { return h.store.Subscribe() }

func (h *testNode) freezeView(on bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.frozen = nil
	if on {
		h.frozen = h.store.View()
	}
}

// start begins a new life of the worker; h.stop ends it.
func (h *testNode) start() { h.startWith(h.engine) }

func (h *testNode) startWith(e worker.Engine) {
	cfg := worker.Config{
		Node: "n1", HostIP: "127.0.0.1", Proxy: "10.0.0.1:80", VolumeDir: "/var/lib/orchd/volumes", WordsDir: h.crashLogDir, FilesDir: h.filesDir, Allowed: []string{"/srv/pictures"}, Reveal: fakeReveal,
		ClusterID: func() string { return h.View().ClusterID },
		CaughtUp: func(ctx context.Context) error {
			select {
			case <-h.caughtUp:
				return nil
			case <-ctx.Done():
				return ctx.Err()
			}
		},
		Alone:    func() bool { h.mu.Lock(); defer h.mu.Unlock(); return h.leaderless },
		Moved:    func(_ fsm.Container, addr string) { h.mu.Lock(); defer h.mu.Unlock(); h.movedAddrs = append(h.movedAddrs, addr) },
		Classify: classify, Logger: slog.New(slog.NewTextHandler(h.logs, nil)),
	}
	if h.edit != nil {
		h.edit(&cfg)
	}
	h.w = worker.New(cfg, h, h, e)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- h.w.Run(ctx) }()
	h.stop = func() {
		cancel()
		if err := <-done; err != nil {
			h.t.Errorf("Run: %v", err)
		}
		h.stop = func() {}
	}
}

// advance lets time pass and everything settle.
func (h *testNode) advance(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

// soon is time enough for several passes, and less than an interval.
const soon = 100 * time.Millisecond

func (h *testNode) place(number int, node string, port int) {
	h.t.Helper()
	h.apply(fsm.Place{Service: "acts", Number: number, Node: node, Port: port, Reason: "test"})
}

func (h *testNode) row(number int) fsm.Container {
	h.t.Helper()
	r, ok := h.store.View().Container("acts", number)
	if !ok {
		h.t.Fatalf("no row acts/%d", number)
	}
	return r
}

func (h *testNode) rowRemoved(number int) bool {
	_, ok := h.store.View().Container("acts", number)
	return !ok
}

func (h *testNode) relaunch(number int, node string, port int) {
	h.t.Helper()
	h.apply(fsm.Relaunch{Row: h.row(number).Row(), Node: node, Port: port, Reason: "test"})
}

// containerName of the container that a row has now.
func (h *testNode) containerName(number int) string { return worker.Name(clusterID, h.row(number)) }

func (h *testNode) wantRow(number int, phase fsm.Phase, reason string) {
	h.t.Helper()
	r := h.row(number)
	if r.Observed != phase || !strings.Contains(r.Reason, reason) {
		h.t.Fatalf("acts/%d is %s (%q), want %s (%q); there are %v", number, r.Observed, r.Reason, phase, reason, h.engine.names())
	}
}

func (h *testNode) wantContainers(want ...string) {
	h.t.Helper()
	slices.Sort(want)
	if got := h.engine.names(); !slices.Equal(got, want) {
		h.t.Fatalf("containers are %v, want %v", got, want)
	}
}

// starts is for the middle of a test, where the next one may be under way.
func (h *testNode) starts() int {
	h.engine.mu.Lock()
	defer h.engine.mu.Unlock()
	return h.engine.starts
}

func (h *testNode) localRestartAddrs() []string {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Clone(h.movedAddrs)
}

func (h *testNode) reports() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.observed)
}

// logBuffer keeps what was logged.
type logBuffer struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *logBuffer) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(b)
}

func (l *logBuffer) count(s string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Count(l.text.String(), s)
}

// spyEngine keeps the last spec that was run.
type spyEngine struct {
	*fakeEngine
	mu   sync.Mutex
	spec worker.Spec
	n    int
}

func (s *spyEngine) Run(ctx context.Context, spec worker.Spec) (worker.Container, error) {
	s.mu.Lock()
	s.spec = spec
	s.n++
	s.mu.Unlock()
	return s.fakeEngine.Run(ctx, spec)
}

func (s *spyEngine) last() worker.Spec {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.spec
}

func (s *spyEngine) runs() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.n
}
