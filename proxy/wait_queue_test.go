package proxy

import (
	"context"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"orch/scripts/local"
)

// TestQueuedRequestUsesNewRow: who waits because all rows are full takes one that comes.
func TestQueuedRequestUsesNewRow(t *testing.T) { onBothPaths(t, testQueuedRequestUsesNewRow) }

func testQueuedRequestUsesNewRow(t *testing.T) {
	entered, release := make(chan struct{}, 1), make(chan struct{})
	busy := startBackend(t, 1, func(http.ResponseWriter, *http.Request) { entered <- struct{}{}; <-release })
	p := startWithConfig(t, Config{MaxInFlight: 1, Hold: testTimeout}, untimedTable(busy))
	codes := make(chan int, 2)
	send := func() {
		resp, err := testClient.Get(p.url + "/")
		if err != nil {
			codes <- 0
			return
		}
		resp.Body.Close()
		codes <- resp.StatusCode
	}
	defer testClient.CloseIdleConnections()
	go send()
	await(t, entered, "the first request")
	go send()
	local.Until(t, "the second waits", func() bool { return p.routing.Load().services["acts"].queue.waiting.Load() == 1 })
	p.SetTable(untimedTable(busy, startBackend(t, 2, nil)))
	if code := await(t, codes, "the answer of the new row"); code != 200 {
		t.Errorf("the new row: %d", code)
	}
	close(release)
	if code := await(t, codes, "the answer of the old row"); code != 200 {
		t.Errorf("the old row: %d", code)
	}
}

// TestQueueServesAllWaiters: with one place on one row, many who come at once are all served,
// one after the other: no room is overlooked, and nobody is told that there is no row.
func TestQueueServesAllWaiters(t *testing.T) {
	var inside, limit atomic.Int64
	p := startWithConfig(t, Config{MaxInFlight: 1, Hold: testTimeout}, untimedTable(startBackend(t, 1, func(http.ResponseWriter, *http.Request) {
		if n := inside.Add(1); n > limit.Load() {
			limit.Store(n)
		}
		inside.Add(-1)
	})))
	var probes sync.WaitGroup
	for range 16 {
		probes.Go(func() {
			for range 200 {
				resp, err := testClient.Get(p.url + "/")
				if err != nil {
					t.Error(err)
					return
				}
				resp.Body.Close()
				if resp.StatusCode != 200 {
					t.Errorf("%s", resp.Status)
				}
			}
		})
	}
	probes.Wait()
	testClient.CloseIdleConnections()
	if limit.Load() != 1 {
		t.Errorf("%d at once", limit.Load())
	}
}

// TestWaitersPassWakeupOn: a token for a row that one has tried reaches another.
func TestWaitersPassWakeupOn(t *testing.T) {
	l := newWaitQueue(8)
	never := func() <-chan struct{} { return nil }
	ctx, cancel := context.WithCancel(t.Context())
	var waiting sync.WaitGroup
	for range 4 { // they came first, so they are told first
		waiting.Go(func() {
			if l.wait(ctx, testTimeout, never, func() bool { return false }) == nil {
				t.Error("one without room got some")
			}
		})
	}
	local.Until(t, "four wait", func() bool { return l.waiting.Load() == 4 })
	served := make(chan struct{})
	var capacity atomic.Bool
	waiting.Go(func() {
		if err := l.wait(ctx, testTimeout, never, capacity.Load); err != nil {
			t.Error(err)
		}
		close(served)
	})
	local.Until(t, "five wait", func() bool { return l.waiting.Load() == 5 })
	capacity.Store(true)
	l.notifyRelease()
	await(t, served, "the room")
	cancel()
	waiting.Wait()
}

// TestWaitersPollAfterLostWakeup: a token that was lost costs a moment.
func TestWaitersPollAfterLostWakeup(t *testing.T) {
	l := newWaitQueue(8)
	var capacity atomic.Bool
	looked := make(chan struct{}, 1)
	served := make(chan error, 1)
	go func() {
		served <- l.wait(t.Context(), testTimeout, func() <-chan struct{} { return nil }, func() bool {
			select {
			case looked <- struct{}{}:
			default:
			}
			return capacity.Load()
		})
	}()
	await(t, looked, "the first look")
	capacity.Store(true)
	if err := await(t, served, "the next"); err != nil {
		t.Error(err)
	}
}

// TestFailedClaimsDoNotChangeCount: with more who claim than there is room, never more than
// the limit are counted, so that none fails by another's failing.
func TestFailedClaimsDoNotChangeCount(t *testing.T) {
	u := &upstream{limit: 1}
	stop := make(chan struct{})
	var claiming sync.WaitGroup
	for i := range 8 {
		claim := []func() bool{u.claim, u.claimEjected}[i%2]
		claiming.Go(func() {
			for {
				select {
				case <-stop:
					return
				default:
					if claim() {
						u.release()
					}
				}
			}
		})
	}
	for range 1_000_000 {
		if n := u.inFlight(); n > 1 {
			t.Fatalf("%d in flight of 1", n)
		}
	}
	close(stop)
	claiming.Wait()
	if u.inFlight() != 0 {
		t.Errorf("%d in flight at the end", u.inFlight())
	}
}

// TestRequestSeesTableChangeBeforeClaim: a request that found its service before the table changed
// goes to the new rows at once.
func TestRequestSeesTableChangeBeforeClaim(t *testing.T) {
	for _, before := range []Table{actsTable(1, startBackend(t, 1, nil)), actsTable(1)} {
		p := startProxy(t, "n1", &turnCounter{}, before)
		var r requestState
		if err := r.begin(p.Proxy, "", "GET", "h", "/", time.Now(), nil); err != nil {
			t.Fatal(err)
		}
		p.SetTable(actsTable(2, startBackend(t, 2, nil)))
		start := time.Now()
		if err := r.claimUpstream(t.Context()); err != nil || r.upstream.Number != 2 {
			t.Fatalf("from %d rows: %v, %v", len(before.Services[0].Rows), r.upstream, err)
		}
		r.releaseUpstream()
		if took := time.Since(start); took >= p.cfg.Hold {
			t.Errorf("it took %s", took)
		}
	}
}

// seqCheckingTurns refuses what came before, as the replicated state does.
type seqCheckingTurns struct {
	mu  sync.Mutex
	seq uint64
}

func (o *seqCheckingTurns) Take(_ context.Context, r TakeRequest) (uint64, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if r.Seq < o.seq {
		return 0, errStaleConn
	}
	o.seq = r.Seq
	return r.Seq << 20, nil
}

// TestRecreatedServiceGetsClusterTurns: one that was deleted and is back gets its turns from the cluster.
func TestRecreatedServiceGetsClusterTurns(t *testing.T) {
	p := New(Config{Node: "n1"}, &seqCheckingTurns{}, &suspectRecorder{})
	row := startBackend(t, 1, nil)
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- p.Run(ctx) }()
	defer func() {
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	}()
	for range 3 {
		p.SetTable(actsTable(1, row))
		turns := p.routing.Load().services["acts"].turns
		for range 50 {
			if _, source := turns.take(ctx, true); source != Exact {
				t.Fatalf("a turn comes from %s", source)
			}
		}
		p.SetTable(Table{Index: 2})
		local.Until(t, "its keeper ends", turns.stopped)
	}
	if !slices.Equal(p.Status(), nil) {
		t.Errorf("%+v", p.Status())
	}
}
