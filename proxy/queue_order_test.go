package proxy

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"orch/proxy/turns"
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
