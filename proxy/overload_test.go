package proxy

import (
	"testing"
	"time"
)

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
