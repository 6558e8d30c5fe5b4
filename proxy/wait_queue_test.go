package proxy

import (
	"context"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"orch/proxy/turns"
	"orch/scripts/testkit/testutil"
)

func TestQueuedRequestUsesNewRow(t *testing.T) { onBothPaths(t, testQueuedRequestUsesNewRow) }

func testQueuedRequestUsesNewRow(t *testing.T, via requestPath) {
	entered, release := make(chan struct{}, 1), make(chan struct{})
	busy := startBackend(t, 1, func(http.ResponseWriter, *http.Request) { entered <- struct{}{}; <-release })
	p := via.startWithConfig(t, Config{MaxInFlight: 1, Hold: testTimeout}, untimedTable(busy))
	codes := make(chan int, 2)
	send := func() {
		resp, err := testClient(t).Get(p.url + "/")
		if err != nil {
			codes <- 0
			return
		}
		resp.Body.Close()
		codes <- resp.StatusCode
	}
	defer testClient(t).CloseIdleConnections()
	go send()
	await(t, entered, "the first request")
	go send()
	testutil.WaitFor(t, "the second waits", func() bool { return p.routing.Load().services["acts"].queue.waiting.Load() == 1 })
	p.SetTable(untimedTable(busy, startBackend(t, 2, nil)))
	if code := await(t, codes, "the new row's response"); code != 200 {
		t.Errorf("new row: status = %d, want 200", code)
	}
	close(release)
	if code := await(t, codes, "the old row's response"); code != 200 {
		t.Errorf("old row: status = %d, want 200", code)
	}
}

// TestQueueServesAllWaiters sends many concurrent requests to one row with a single slot. No wakeup
// may be lost and no request rejected.
func TestQueueServesAllWaiters(t *testing.T) {
	var concurrent, maxConcurrent atomic.Int64
	p := startWithConfig(t, Config{MaxInFlight: 1, Hold: testTimeout}, untimedTable(startBackend(t, 1, func(http.ResponseWriter, *http.Request) {
		if n := concurrent.Add(1); n > maxConcurrent.Load() {
			maxConcurrent.Store(n)
		}
		concurrent.Add(-1)
	})))
	var clients sync.WaitGroup
	for range 16 {
		clients.Go(func() {
			for range 200 {
				resp, err := testClient(t).Get(p.url + "/")
				if err != nil {
					t.Error(err)
					return
				}
				resp.Body.Close()
				if resp.StatusCode != 200 {
					t.Errorf("unexpected status %s", resp.Status)
				}
			}
		})
	}
	clients.Wait()
	testClient(t).CloseIdleConnections()
	if maxConcurrent.Load() != 1 {
		t.Errorf("%d concurrent requests, want 1", maxConcurrent.Load())
	}
}

// TestFailedClaimsDoNotChangeCount checks that the count never exceeds the limit under contention,
// so that one failed claim cannot make another fail.
func TestFailedClaimsDoNotChangeCount(t *testing.T) {
	u := &upstream{limit: 1}
	stop := make(chan struct{})
	var claiming sync.WaitGroup
	for i := range 8 {
		ignored := []uint64{0, stateEjected}[i%2]
		claiming.Go(func() {
			for {
				select {
				case <-stop:
					return
				default:
					if u.claimDespite(ignored, unlimited) {
						u.release()
					}
				}
			}
		})
	}
	for range 1_000_000 {
		if n := u.inFlight(); n > 1 {
			t.Fatalf("%d in flight, want at most 1", n)
		}
	}
	close(stop)
	claiming.Wait()
	if u.inFlight() != 0 {
		t.Errorf("%d in flight at the end", u.inFlight())
	}
}

// TestRequestSeesTableChangeBeforeClaim checks that a request that was routed before a table change
// uses the new rows without waiting.
func TestRequestSeesTableChangeBeforeClaim(t *testing.T) {
	for _, before := range []Table{untimedTable(startBackend(t, 1, nil)), untimedTable()} {
		p := startWithConfig(t, Config{Hold: time.Hour}, before)
		var r requestState
		if err := r.begin(p.Proxy, "", "GET", "h", "/", time.Now(), nil); err != nil {
			t.Fatal(err)
		}
		p.SetTable(untimedTable(startBackend(t, 2, nil)))
		ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
		defer cancel()
		if err := r.claimUpstream(ctx); err != nil || ctx.Err() != nil || r.upstream.Number != 2 {
			t.Fatalf("starting from %d rows: claimed %v, %v, want row 2 without a wait", len(before.Services[0].Rows), r.upstream, err)
		}
		r.releaseUpstream()
	}
}

// seqCheckingTurns rejects outdated sequence numbers, as the replicated state does.
type seqCheckingTurns struct {
	mu  sync.Mutex
	seq uint64
}

func (t *seqCheckingTurns) Take(_ context.Context, r turns.TakeRequest) (uint64, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if r.Seq < t.seq {
		return 0, errStaleConn
	}
	t.seq = r.Seq
	return r.Seq << 20, nil
}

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
		allocator := p.routing.Load().services["acts"].turns
		for range 50 {
			if _, source := allocator.Take(ctx, turns.ExactMode); source != turns.Exact {
				t.Fatalf("source = %s, want exact", source)
			}
		}
		p.SetTable(Table{Index: 2})
		testutil.WaitFor(t, "the refiller stops", allocator.IsStopped)
	}
	if !slices.Equal(p.Status(), nil) {
		t.Errorf("Status = %+v, want no services", p.Status())
	}
}
