package proxy

import (
	"context"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"orch/proxy/turns"
	"orch/scripts/testkit/testutil"
)

func TestQueuedRequestUsesNewRow(t *testing.T) { forEachPlainPair(t, testQueuedRequestUsesNewRow) }

func testQueuedRequestUsesNewRow(t *testing.T, pp protocolPair) {
	entered, release := make(chan struct{}, 1), make(chan struct{})
	busy := pp.startRow(t, 1, func(http.ResponseWriter, *http.Request) { entered <- struct{}{}; <-release })
	p := startWithConfig(t, Config{MaxInFlight: 1, Hold: testTimeout}, untimedTable(busy))
	codes := make(chan int, 2)
	send := func() {
		resp, err := pp.client(t).Get(p.url + "/")
		if err != nil {
			codes <- 0
			return
		}
		resp.Body.Close()
		codes <- resp.StatusCode
	}
	defer pp.client(t).CloseIdleConnections()
	go send()
	await(t, entered, "the first request")
	go send()
	testutil.WaitFor(t, "the second waits", func() bool { return p.routing.Load().services["acts"].queue.waiting.Load() == 1 })
	p.SetTable(untimedTable(busy, pp.startRow(t, 2, nil)))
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

// fullService is a service in virtual time whose two rows have all their slots claimed.
type fullService struct {
	*service
	proxy *Proxy
	ctx   context.Context

	mu      sync.Mutex
	results []string
}

func withFullService(t *testing.T, cfg Config, test func(*testing.T, *fullService)) {
	synctest.Test(t, func(t *testing.T) {
		cfg.MaxInFlight = 2
		p := New(cfg, nodeTurns{&turnCounter{}, "n1"}, &suspectRecorder{})
		p.SetTable(untimedTable(Row{Number: 1}, Row{Number: 2}))

		s := &fullService{service: p.routing.Load().services["acts"], proxy: p, ctx: t.Context()}
		s.turns.Take(s.ctx, turns.LeasedMode) // no lease arrives, so later requests take local turns at once
		for _, u := range s.rows {
			u.state.Store(u.limit)
		}

		test(t, s)
	})
}

// limit gives the service a MaxInFlight.
func (s *fullService) limit() { s.MaxInFlight = 100 }

// giveUpAfter starts a request whose client leaves the queue after d, and lets that time pass.
func (s *fullService) giveUpAfter(d time.Duration) {
	ctx, cancel := context.WithTimeout(s.ctx, d)
	defer cancel()
	s.newRequest().claimUpstream(ctx)
}

func (s *fullService) newRequest() *requestState {
	return &requestState{
		proxy: s.proxy, routing: s.proxy.routing.Load(), service: s.service, path: "/", start: time.Now(),
	}
}

// enqueue starts a request that has to wait, and lets a millisecond pass.
func (s *fullService) enqueue(name string, edits ...func(*requestState)) {
	rs := s.newRequest()
	for _, edit := range edits {
		edit(rs)
	}

	go func() {
		if rs.claimUpstream(s.ctx) != nil {
			name += " refused"
		}

		s.mu.Lock()
		defer s.mu.Unlock()
		s.results = append(s.results, name)
	}()

	time.Sleep(time.Millisecond)
}

// freeSlots ends requests of the first row, one by one.
func (s *fullService) freeSlots(n int) {
	for range n {
		synctest.Wait()
		rs := requestState{service: s.service, upstream: s.rows[0]}
		rs.releaseUpstream()
	}
}

func (s *fullService) wantResults(t *testing.T, want ...string) {
	t.Helper()
	synctest.Wait()

	s.mu.Lock()
	defer s.mu.Unlock()
	if !slices.Equal(s.results, want) {
		t.Errorf("results = %q, want %q", s.results, want)
	}
}

func afterPlannedPause(rs *requestState) { rs.plannedSince = time.Now() }

func hasTriedFirstRow(rs *requestState) { rs.tried = []*upstream{rs.service.rows[0]} }

func TestQueueKeepsItsOrderWhileClientsWait(t *testing.T) {
	withFullService(t, Config{MaxQueue: 2}, func(t *testing.T, s *fullService) {
		s.limit()
		s.giveUpAfter(minGiveUpTime - time.Millisecond)
		s.enqueue("a")
		s.enqueue("b")
		s.enqueue("c")

		s.freeSlots(1)
		time.Sleep(time.Minute)
		s.enqueue("d")
		s.freeSlots(2)

		s.wantResults(t, "c refused", "a", "b", "d")
	})
}

func TestNewestGoesFirstForAsLongAsAClientHasWaitedInVain(t *testing.T) {
	withFullService(t, Config{}, func(t *testing.T, s *fullService) {
		s.limit()
		s.giveUpAfter(3 * time.Second)
		for _, name := range []string{"a", "b", "c", "d"} {
			s.enqueue(name)
		}

		s.giveUpAfter(time.Second) // this does not shorten the time
		time.Sleep(1900 * time.Millisecond)
		s.freeSlots(2)
		time.Sleep(100 * time.Millisecond)
		s.freeSlots(2)

		s.wantResults(t, "d", "c", "a", "b")
	})
}

func TestClientThatGivesUpCountsOnlyUpToTheLongestWait(t *testing.T) {
	withFullService(t, Config{}, func(t *testing.T, s *fullService) {
		s.limit()
		s.queue.noteGiveUp(time.Minute)
		for _, name := range []string{"a", "b", "c", "d"} {
			s.enqueue(name)
		}
		s.freeSlots(1)

		time.Sleep(2 * time.Second)
		s.queue.noteGiveUp(time.Minute)
		s.freeSlots(1)
		time.Sleep(3 * time.Second)
		s.freeSlots(2)

		s.wantResults(t, "a", "d", "b", "c")
	})
}

func TestPatientClientGoesBeforeTheNewest(t *testing.T) {
	withFullService(t, Config{}, func(t *testing.T, s *fullService) {
		s.limit()
		s.enqueue("patient")
		time.Sleep(3 * time.Second)
		s.enqueue("a")
		s.giveUpAfter(3 * time.Second)
		s.enqueue("b")

		s.freeSlots(3)

		s.wantResults(t, "patient", "b", "a")
	})
}

func TestQueueKeepsItsOrderWithoutALimit(t *testing.T) {
	withFullService(t, Config{MaxQueue: 2}, func(t *testing.T, s *fullService) {
		s.giveUpAfter(minGiveUpTime)
		s.enqueue("a")
		s.enqueue("b")
		s.enqueue("c")

		if n := s.proxy.Queued("acts"); n != 2 {
			t.Errorf("Queued = %d, want 2", n)
		}

		s.freeSlots(1)
		time.Sleep(s.proxy.cfg.Hold)
		s.wantResults(t, "c refused", "a", "b refused")
	})
}

func TestBurstAfterAPlannedPauseKeepsItsOrder(t *testing.T) {
	withFullService(t, Config{MaxQueue: 1}, func(t *testing.T, s *fullService) {
		s.limit()
		s.giveUpAfter(time.Minute)
		s.enqueue("a", afterPlannedPause)
		s.enqueue("b", afterPlannedPause)
		time.Sleep(40 * time.Second)
		s.enqueue("c")

		s.freeSlots(2)
		s.wantResults(t, "c refused", "a", "b")
	})
}

func TestLimitedRequestWaitsOnlyForHoldOnceTheRowsHaveLeft(t *testing.T) {
	withFullService(t, Config{}, func(t *testing.T, s *fullService) {
		s.limit()
		s.enqueue("a")
		time.Sleep(time.Minute)

		s.proxy.SetTable(untimedTable())
		time.Sleep(s.proxy.cfg.Hold - time.Millisecond)
		s.wantResults(t)

		time.Sleep(time.Millisecond)
		s.wantResults(t, "a refused")
	})
}

func TestWakeupIsPassedOnWhileTheNewestGoesFirst(t *testing.T) {
	withFullService(t, Config{}, func(t *testing.T, s *fullService) {
		s.limit()
		s.enqueue("patient", hasTriedFirstRow)
		time.Sleep(3 * time.Second)
		s.giveUpAfter(3 * time.Second)
		s.enqueue("a")
		s.enqueue("b")
		s.enqueue("newest", hasTriedFirstRow)

		s.freeSlots(1)
		s.wantResults(t, "b")
	})
}

func TestWaitersPassWakeupOn(t *testing.T) {
	withFullService(t, Config{}, func(t *testing.T, s *fullService) {
		for range 4 {
			s.enqueue("has tried the first row", hasTriedFirstRow)
		}
		s.enqueue("last")

		s.freeSlots(1)
		s.wantResults(t, "last")
	})
}

func TestWaitersPollAfterLostWakeup(t *testing.T) {
	withFullService(t, Config{}, func(t *testing.T, s *fullService) {
		s.enqueue("a")

		s.rows[0].release()
		time.Sleep(queuePollInterval)

		s.wantResults(t, "a")
	})
}

func TestOverloadedServiceWithALimitKeepsServing(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		workers  int
		work     time.Duration
		factor   float64
		patience time.Duration
	}{
		"quick pages":     {4, 100 * ms, 1.5, 10 * time.Second},
		"one slow worker": {1, 500 * ms, 1.5, 10 * time.Second},
		"tenfold load":    {2, 200 * ms, 10, 10 * time.Second},
		// Their requests end at the service's timeout instead.
		"clients that never give up": {4, 200 * ms, 2, time.Hour},
	} {
		t.Run(name, func(t *testing.T) {
			withSite(t, 3, func(t *testing.T, s *virtualSite) {
				s.service.MaxInFlight = 2 * c.workers
				s.patience = c.patience
				s.add(2, c.workers, everyPageTakes(c.work))
				capacity := 2 * float64(c.workers) / c.work.Seconds()

				s.load(capacity/2, 5*time.Second)
				s.load(c.factor*capacity, 2*time.Minute)
				peak := s.load(c.factor*capacity, time.Minute)
				s.load(c.factor*capacity, 30*time.Second)
				s.load(capacity/2, 30*time.Second)
				after := s.load(capacity/2, 20*time.Second)

				if share := float64(peak.served()) / 60 / capacity; share < 0.9 {
					t.Errorf("served %.2f of the capacity, want at least 0.9", share)
				}
				if failed := after.failedShare(); failed > 0 {
					t.Errorf("%.2f of the requests failed after the peak, want none", failed)
				}
				if rows := s.failingRows(); len(rows) > 0 {
					t.Errorf("failing rows = %v, want none", rows)
				}
			})
		})
	}
}

func TestMostlyHungContainerHasNoRecentSuccess(t *testing.T) {
	withSite(t, 1, func(t *testing.T, s *virtualSite) {
		s.add(1, asynchronous, hanging)
		s.get(0, "/style.css")
		if ages := s.nodes[0].RecentSuccesses(time.Minute); len(ages["web"]) != 1 {
			t.Errorf("successes = %v, want one of the container", ages)
		}

		s.mixedLoad(5, 30*time.Second, "/style.css", 0.2)
		if ages := s.nodes[0].RecentSuccesses(time.Minute); len(ages["web"]) != 0 {
			t.Errorf("successes = %v while all pages hang, want none", ages)
		}
	})
}

func TestQueueingIsReportedWhileItLasts(t *testing.T) {
	withSite(t, 1, func(t *testing.T, s *virtualSite) {
		s.service.MaxInFlight = 4
		s.add(2, 4, everyPageTakes(200*time.Millisecond))

		for _, step := range []struct {
			rate float64
			want bool
		}{{30, false}, {60, true}, {20, false}} {
			s.load(step.rate, time.Minute)

			if got := s.nodes[0].QueueingTimes()["web"]; (got >= 30*time.Second) != step.want {
				t.Errorf("at %v requests a second, queueing for %v; want it to last: %v", step.rate, got, step.want)
			}
		}
	})
}
