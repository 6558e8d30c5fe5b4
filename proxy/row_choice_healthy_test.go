package proxy

import (
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"
)

// withHealthySite runs traffic with and without an HTTP check, and checks that no container is limited or reported.
func withHealthySite(t *testing.T, traffic func(*testing.T, *virtualSite)) {
	for name, healthPath := range map[string]string{"no check": "", "HTTP check": "/health"} {
		t.Run(name, func(t *testing.T) {
			withSite(t, 3, func(t *testing.T, s *virtualSite) {
				s.service.HealthPath = healthPath
				traffic(t, s)

				for _, p := range s.nodes {
					if queueing := p.QueueingTimes(); len(queueing) > 0 {
						t.Errorf("queueing = %v, want no wait in the proxy", queueing)
					}
				}
				if rows := s.failingRows(); len(rows) > 0 {
					t.Errorf("failing rows = %v, want none", rows)
				}
			})
		})
	}
}

func TestLongPollsKeepSharesEqualAsContainersAreAdded(t *testing.T) {
	withHealthySite(t, func(t *testing.T, s *virtualSite) {
		app := withPath("/poll", 25*time.Second, http.StatusOK)
		s.patience = time.Minute
		s.add(2, asynchronous, app)

		polls := s.burst(500, "/poll")
		s.mixedLoad(40, 5*time.Second, "/before", 1)
		wantEqualShares(t, s.received("/before"), 0.1)

		s.add(1, asynchronous, app)
		s.mixedLoad(40, 10*time.Second, "/added", 1)
		wantEqualShares(t, s.received("/added"), 0.1)

		s.mixedLoad(40, 70*time.Second, "/poll", 0.5) // keeps about 500 open
		wantEqualShares(t, s.received("/"), 0.15)

		if served := polls.served(); served != 500 {
			t.Errorf("%d polls were answered, want 500", served)
		}
	})
}

func TestSlowAsynchronousServerIsLeftAlone(t *testing.T) {
	withHealthySite(t, func(t *testing.T, s *virtualSite) {
		s.add(2, asynchronous, everyPageTakes(5*time.Second))

		burst := s.burst(200, "/")
		pages := s.load(40, 30*time.Second)

		if slowest := max(burst.quantile(1), pages.quantile(1)); slowest != 5*time.Second {
			t.Errorf("the slowest request took %v, want no wait in the proxy", slowest)
		}
		wantEqualShares(t, s.received("/"), 0.05)
	})
}

func TestSlowUploadsAreNotLate(t *testing.T) {
	withHealthySite(t, func(t *testing.T, s *virtualSite) {
		s.service.Buffer = false // so that each upload takes its turn when it arrives
		s.add(2, asynchronous, working)

		for range 60 { // all on the first container
			body, rest := io.Pipe()
			time.AfterFunc(9*time.Second, func() { rest.Close() })
			s.running.Go(func() { s.send(0, httptest.NewRequest(http.MethodPost, "/upload", body)) })
			synctest.Wait()
			s.get(0, "/between")
		}
		s.load(100, 5*time.Second)
		s.pass(5 * time.Second)

		if uploads := s.received("/upload"); uploads[0] != 60 {
			t.Errorf("uploads per container = %v, want all on the first", uploads)
		}
		wantEqualShares(t, s.received("/"), 0.05)
	})
}

func TestPathThatFailsEverywhereBlamesNoContainer(t *testing.T) {
	for _, share := range []float64{0.05, 0.5, 1} {
		withHealthySite(t, func(t *testing.T, s *virtualSite) {
			s.add(3, asynchronous, withPath("/broken", 0, http.StatusInternalServerError))

			s.mixedLoad(10, 90*time.Second, "/broken", share)

			wantEqualShares(t, s.received("/", "/broken"), 0.1)
		})
	}
}

// With an even number of containers, the turn sends every failing request to the same ones.
func TestAlternatingClientBlamesNoContainer(t *testing.T) {
	for _, containers := range []int{2, 4} {
		withHealthySite(t, func(t *testing.T, s *virtualSite) {
			s.add(containers, asynchronous, withPath("/broken", 0, http.StatusInternalServerError))

			for range 600 {
				s.get(0, "/")
				s.get(0, "/broken")
				s.pass(100 * time.Millisecond)
			}

			wantEqualShares(t, s.received("/", "/broken"), 0.15)
		})
	}
}

func TestContainersGetOnlyTheClientsRequests(t *testing.T) {
	withHealthySite(t, func(t *testing.T, s *virtualSite) {
		s.add(1, 4, everyPageTakes(200*time.Millisecond))

		pages := s.load(30, 30*time.Second)
		pages.served()

		s.mu.Lock()
		defer s.mu.Unlock()
		if got, want := s.containers[0].paths, map[string]int{"/": len(pages.all)}; !maps.Equal(got, want) {
			t.Errorf("requests in an overload = %v, want %v", got, want)
		}
	})
}
