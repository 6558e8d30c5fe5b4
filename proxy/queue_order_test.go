package proxy

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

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
		s.turns.fallBackToLocal()
		for _, u := range s.rows {
			u.state.Store(u.limit)
		}

		test(t, s)
	})
}

// throttle keeps the second row throttled for the rest of the test.
func (s *fullService) throttle() {
	s.rows[1].setCapacity(1)
	until := time.Now().Add(time.Hour)
	s.queue.throttledAt.Store(&until)
}

// enqueue starts a request that has to wait, and lets a millisecond pass.
func (s *fullService) enqueue(name string, edits ...func(*requestState)) {
	rs := &requestState{proxy: s.proxy, routing: s.proxy.routing.Load(), service: s.service, path: "/"}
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

func TestNewestGoesFirstOnceTheOldestHasWaited(t *testing.T) {
	withFullService(t, Config{}, func(t *testing.T, s *fullService) {
		s.throttle()
		for _, name := range []string{"a", "b", "c", "d"} {
			s.enqueue(name)
		}

		s.freeSlots(1)
		time.Sleep(newestFirstAfter)
		s.freeSlots(3)

		s.wantResults(t, "a", "d", "c", "b")
	})
}

func TestQueueKeepsItsOrderWithoutAThrottle(t *testing.T) {
	withFullService(t, Config{MaxQueue: 2}, func(t *testing.T, s *fullService) {
		s.enqueue("a")
		s.enqueue("b")
		time.Sleep(newestFirstAfter)
		s.enqueue("c")

		if n := s.proxy.Queued("acts"); n != 2 {
			t.Errorf("Queued = %d, want 2", n)
		}

		s.freeSlots(2)
		s.wantResults(t, "c refused", "a", "b")
	})
}

func TestOldestIsRefusedOnlyAfterItWasPassed(t *testing.T) {
	withFullService(t, Config{}, func(t *testing.T, s *fullService) {
		s.throttle()
		s.enqueue("a")
		time.Sleep(2 * maxPassedTime)

		s.enqueue("b")
		s.freeSlots(1)
		time.Sleep(maxPassedTime - time.Second)
		s.wantResults(t, "b")

		time.Sleep(2 * time.Second)
		s.wantResults(t, "b", "a refused")
	})
}

func TestFullQueueOfAThrottledServiceDropsItsOldest(t *testing.T) {
	withFullService(t, Config{MaxQueue: 2}, func(t *testing.T, s *fullService) {
		s.throttle()
		for _, name := range []string{"a", "b", "c"} {
			s.enqueue(name)
		}

		s.freeSlots(2)
		s.wantResults(t, "a refused", "b", "c")
	})
}

func TestBurstAfterAPlannedPauseKeepsItsOrder(t *testing.T) {
	withFullService(t, Config{MaxQueue: 1}, func(t *testing.T, s *fullService) {
		s.throttle()
		s.enqueue("a", afterPlannedPause)
		s.enqueue("b", afterPlannedPause)
		time.Sleep(40 * time.Second)
		s.enqueue("c")

		s.freeSlots(2)
		s.wantResults(t, "c refused", "a", "b")
	})
}

func TestWaitersPassWakeupOn(t *testing.T) {
	withFullService(t, Config{}, func(t *testing.T, s *fullService) {
		for range 4 {
			s.enqueue("has tried the first row", func(rs *requestState) { rs.tried = []*upstream{s.rows[0]} })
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
