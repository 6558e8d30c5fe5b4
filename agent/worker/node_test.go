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

// testNode is one node with a real store behind an in-process log, a fake engine, and at most one
// running worker. It runs in a synctest bubble.
type testNode struct {
	t        *testing.T
	store    *fsm.Store
	engine   *fakeEngine
	caughtUp chan struct{} // closed once the view has caught up
	logs     *logBuffer

	mu       sync.Mutex
	index    uint64
	leader   bool
	observed []fsm.Observe // accepted reports
	refused  int           // proposals made without a leader
	frozen   *fsm.State

	crashLogDir string
	filesDir    string
	leaderless  bool     // there has been no leader for a while
	movedAddrs  []string // addresses of containers that were restarted without a leader

	edit func(*worker.Config)
	w    *worker.Worker
	stop func()
}

var errNoLeader = errors.New("no leader")

// withTestNode runs f on node n1 of a two-node cluster with the service acts (grace period 10 s).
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

// Propose implements worker.Proposer.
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

// View returns the store's view, or an older one while the view is frozen.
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

// start starts a new worker. h.stop stops it.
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
		Alone: func() bool { h.mu.Lock(); defer h.mu.Unlock(); return h.leaderless },
		Moved: func(_ fsm.Container, addr string) {
			h.mu.Lock()
			defer h.mu.Unlock()
			h.movedAddrs = append(h.movedAddrs, addr)
		},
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

// advance advances virtual time and waits until all goroutines are blocked.
func (h *testNode) advance(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

// virtualSleep waits for d of the bubble's virtual time. The fake engines use it for their delays.
func virtualSleep(d time.Duration) { time.Sleep(d) }

// soon is long enough for several passes, and shorter than an interval.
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

// containerName returns the name of a row's current container.
func (h *testNode) containerName(number int) string { return worker.Name(clusterID, h.row(number)) }

func (h *testNode) wantRow(number int, phase fsm.Phase, reason string) {
	h.t.Helper()
	r := h.row(number)
	if r.Observed != phase || !strings.Contains(r.Reason, reason) {
		h.t.Fatalf("acts/%d is %s (%q), want %s (%q); containers: %v", number, r.Observed, r.Reason, phase, reason, h.engine.names())
	}
}

func (h *testNode) wantContainers(want ...string) {
	h.t.Helper()
	slices.Sort(want)
	if got := h.engine.names(); !slices.Equal(got, want) {
		h.t.Fatalf("containers are %v, want %v", got, want)
	}
}

// starts returns the engine's start count. It is safe to call while a start is in progress.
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

// logBuffer records log output.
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

// spyEngine records the last spec that was run.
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
