package runner_test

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

	"orch/agent/runner"
	"orch/fsm"
	"orch/fsm/appspec"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const clusterID = "c-1"

// testNode is one node with a real store behind an in-process log, a fake engine, and at most one
// running runner. It runs in a synctest bubble.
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

	edit   func(*runner.Config)
	runner *runner.Runner
	stop   func()
}

var errNoLeader = errors.New("no leader")

// withTestNode runs f on node n1 of a two-node cluster with the service acts (grace period 10 s).
func withTestNode(t *testing.T, f func(h *testNode)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		h := &testNode{t: t, store: fsm.NewStore(), engine: newFakeEngine(), caughtUp: make(chan struct{}),
			logs: &logBuffer{}, leader: true, stop: func() {}}
		close(h.caughtUp)
		h.apply(fsm.InitCluster{ClusterID: clusterID})
		for _, id := range []string{"n1", "n2"} {
			h.apply(fsm.PutNode{Node: fsm.Node{ID: id, Addr: "127.0.0.1", APIAddr: id + ":1", RaftAddr: id + ":2"}})
		}
		h.apply(fsm.PutService{Spec: appspec.Spec{Name: "acts", Image: "acts:1",
			Env:  map[string]string{"B": "2", "A": "1", "C": "http://${ORCH_PROXY}/x", "ORCH_NODE": "liar"},
			User: "1000:1000", Volumes: []appspec.Volume{{Name: "data", Target: "/data"}}}.WithDefaults()})
		defer func() { h.stop() }()
		f(h)
	})
}

// apply commits a command as the leader would.
func (tn *testNode) apply(c fsm.Command) any {
	tn.t.Helper()
	result := tn.commit(c)
	if err, bad := result.(error); bad {
		tn.t.Fatalf("%T: %v", c, err)
	}
	return result
}

func (tn *testNode) commit(c fsm.Command) any {
	tn.t.Helper()
	tn.mu.Lock()
	defer tn.mu.Unlock()
	data, err := fsm.Encode(time.Now().UnixMilli(), c)
	if err != nil {
		tn.t.Fatal(err)
	}
	tn.index++
	result := tn.store.Apply(tn.index, 1, data)
	if err := fsm.Check(tn.store.View()); err != nil {
		tn.t.Fatal(err)
	}
	return result
}

// Propose implements runner.Proposer.
func (tn *testNode) Propose(ctx context.Context, c fsm.Command) (any, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	tn.mu.Lock()
	if !tn.leader {
		tn.refused++
		tn.mu.Unlock()
		return nil, errNoLeader
	}
	tn.mu.Unlock()
	result := tn.commit(c)
	if err, bad := result.(error); bad {
		return nil, err
	}
	tn.mu.Lock()
	defer tn.mu.Unlock()
	if o, ok := c.(fsm.Observe); ok {
		tn.observed = append(tn.observed, o)
	}
	return result, nil
}

func (tn *testNode) setLeader(present bool) {
	tn.mu.Lock()
	defer tn.mu.Unlock()
	tn.leader = present
}

// View returns the store's view, or an older one while the view is frozen.
func (tn *testNode) View() *fsm.State {
	tn.mu.Lock()
	defer tn.mu.Unlock()
	if tn.frozen != nil {
		return tn.frozen
	}
	return tn.store.View()
}

func (tn *testNode) Subscribe() (<-chan struct{}, func()) { return tn.store.Subscribe() }

func (tn *testNode) freezeView(on bool) {
	tn.mu.Lock()
	defer tn.mu.Unlock()
	tn.frozen = nil
	if on {
		tn.frozen = tn.store.View()
	}
}

// start starts a new runner. h.stop stops it.
func (tn *testNode) start() { tn.startWith(tn.engine) }

func (tn *testNode) startWith(e runner.Engine) {
	cfg := runner.Config{
		Node: "n1", HostIP: "127.0.0.1", Proxy: "10.0.0.1:80", VolumeDir: "/var/lib/orchd/volumes", CrashLogDir: tn.crashLogDir, FilesDir: tn.filesDir, AllowedMounts: []string{"/srv/pictures"}, Unseal: fakeReveal,
		ClusterID: func() string { return tn.View().ClusterID },
		CaughtUp: func(ctx context.Context) error {
			select {
			case <-tn.caughtUp:
				return nil
			case <-ctx.Done():
				return ctx.Err()
			}
		},
		IsLeaderless: func() bool { tn.mu.Lock(); defer tn.mu.Unlock(); return tn.leaderless },
		AddrChanged: func(_ fsm.Container, addr string) {
			tn.mu.Lock()
			defer tn.mu.Unlock()
			tn.movedAddrs = append(tn.movedAddrs, addr)
		},
		Classify: classify, Logger: slog.New(slog.NewTextHandler(tn.logs, nil)),
	}
	if tn.edit != nil {
		tn.edit(&cfg)
	}
	tn.runner = runner.New(cfg, tn, tn, e)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- tn.runner.Run(ctx) }()
	tn.stop = func() {
		cancel()
		if err := <-done; err != nil {
			tn.t.Errorf("Run: %v", err)
		}
		tn.stop = func() {}
	}
}

// advance advances virtual time and waits until all goroutines are blocked.
func (tn *testNode) advance(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

// virtualSleep waits for d of the bubble's virtual time. The fake engines use it for their delays.
func virtualSleep(d time.Duration) { time.Sleep(d) }

// soon is long enough for several passes, and shorter than an interval.
const soon = 100 * time.Millisecond

func (tn *testNode) place(number int, node string, port int) {
	tn.t.Helper()
	tn.apply(fsm.Place{Service: "acts", Number: number, Node: node, Port: port, Reason: "test"})
}

func (tn *testNode) row(number int) fsm.Container {
	tn.t.Helper()
	r, ok := tn.store.View().Container("acts", number)
	if !ok {
		tn.t.Fatalf("no row acts/%d", number)
	}
	return r
}

func (tn *testNode) rowRemoved(number int) bool {
	_, ok := tn.store.View().Container("acts", number)
	return !ok
}

func (tn *testNode) relaunch(number int, node string, port int) {
	tn.t.Helper()
	tn.apply(fsm.Relaunch{Row: tn.row(number).Row(), Node: node, Port: port, Reason: "test"})
}

// containerName returns the name of a row's current container.
func (tn *testNode) containerName(number int) string { return runner.Name(clusterID, tn.row(number)) }

func (tn *testNode) wantRow(number int, phase fsm.Phase, reason string) {
	tn.t.Helper()
	r := tn.row(number)
	if r.Observed != phase || !strings.Contains(r.Reason, reason) {
		tn.t.Fatalf("acts/%d is %s (%q), want %s (%q); containers: %v", number, r.Observed, r.Reason, phase, reason, tn.engine.names())
	}
}

func (tn *testNode) wantContainers(want ...string) {
	tn.t.Helper()
	slices.Sort(want)
	if got := tn.engine.names(); !slices.Equal(got, want) {
		tn.t.Fatalf("containers are %v, want %v", got, want)
	}
}

// starts returns the engine's start count. It is safe to call while a start is in progress.
func (tn *testNode) starts() int {
	tn.engine.mu.Lock()
	defer tn.engine.mu.Unlock()
	return tn.engine.starts
}

func (tn *testNode) localRestartAddrs() []string {
	tn.mu.Lock()
	defer tn.mu.Unlock()
	return slices.Clone(tn.movedAddrs)
}

func (tn *testNode) reports() int {
	tn.mu.Lock()
	defer tn.mu.Unlock()
	return len(tn.observed)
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
	spec runner.Spec
	n    int
}

func (s *spyEngine) Run(ctx context.Context, spec runner.Spec) (runner.Container, error) {
	s.mu.Lock()
	s.spec = spec
	s.n++
	s.mu.Unlock()
	return s.fakeEngine.Run(ctx, spec)
}

func (s *spyEngine) last() runner.Spec {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.spec
}

func (s *spyEngine) runs() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.n
}
