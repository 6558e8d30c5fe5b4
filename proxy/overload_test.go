package proxy

import (
	"net/http"
	"testing"
	"time"
)

func TestOverloadedServiceKeepsServing(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		healthPath    string
		healthTimeout time.Duration
		workers       int
		work          time.Duration
		factor        float64
		wantShare     float64 // of the capacity, of which the probe's page takes some
		wantMedian    time.Duration
	}{
		"no HTTP check":      {"", time.Second, 4, 100 * ms, 1.5, 0.85, 2 * time.Second},
		"patient command":    {"", time.Minute, 4, 200 * ms, 1.5, 0.8, 6 * time.Second},
		"HTTP check":         {"/health", 750 * ms, 4, 200 * ms, 1.5, 0.9, 3 * time.Second},
		"patient HTTP check": {"/health", time.Minute, 4, 200 * ms, 1.5, 0.9, 3 * time.Second},
		"one slow worker":    {"", time.Second, 1, 500 * ms, 1.5, 0.5, 10 * time.Second},
		"tenfold load":       {"", time.Second, 2, 200 * ms, 10, 0.7, 10 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			withSite(t, 3, func(t *testing.T, s *virtualSite) {
				s.service.HealthPath, s.service.HealthTimeout = c.healthPath, c.healthTimeout
				s.add(2, c.workers, everyPageTakes(c.work))
				capacity := 2 * float64(c.workers) / c.work.Seconds()

				s.load(capacity/2, 5*time.Second)
				s.load(c.factor*capacity, 30*time.Second)
				peak := s.load(c.factor*capacity, 30*time.Second)
				s.load(c.factor*capacity, 10*time.Second)
				s.load(capacity/2, 10*time.Second)
				after := s.load(capacity/2, 20*time.Second)

				share := float64(peak.served()) / 30 / capacity
				if median := peak.quantile(0.5); share < c.wantShare || median > c.wantMedian {
					t.Errorf("served %.2f of the capacity with a median of %v, want %.2f and %v",
						share, median, c.wantShare, c.wantMedian)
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

func TestThrottleEndsIfEveryPathHasBecomeSlower(t *testing.T) {
	withSite(t, 3, func(t *testing.T, s *virtualSite) {
		slowFrom := time.Now().Add(10 * time.Second)
		s.add(1, asynchronous, func(int, string) (time.Duration, int) {
			if time.Now().Before(slowFrom) {
				return 200 * time.Millisecond, http.StatusOK
			}
			return 2 * time.Second, http.StatusOK
		})

		s.load(30, time.Minute)
		later := s.load(30, 10*time.Second)

		if slowest := later.quantile(1); slowest != 2*time.Second {
			t.Errorf("the slowest request took %v, want no wait in the proxy", slowest)
		}
	})
}

func TestIdleAndFastServicesAreNotProbed(t *testing.T) {
	withSite(t, 1, func(t *testing.T, s *virtualSite) {
		s.add(1, 4, withPath("/poll", time.Hour, http.StatusOK))
		s.service.Timeout, s.patience = 0, time.Hour
		s.setTables()

		s.load(20, 10*time.Second)
		s.pass(time.Minute)
		if probes := s.received(loadProbePath)[0]; probes != 0 {
			t.Errorf("%d probes, want none", probes)
		}

		s.burst(1, "/poll")
		s.pass(5 * time.Minute)
		if probes := s.received(loadProbePath)[0]; probes != 1 {
			t.Errorf("%d probes during a long poll, want one for the baseline", probes)
		}
	})
}

// The first probe waits for long, and its time must not pass for normal.
func TestOverloadWithoutABaseline(t *testing.T) {
	for name, c := range map[string]struct {
		burst   int
		loading time.Duration
	}{
		"burst":                    {burst: 200},
		"slow start":               {loading: 9 * time.Second},
		"start outlasts the probe": {loading: maxProbeTime + time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			withSite(t, 3, func(t *testing.T, s *virtualSite) {
				loaded := time.Now().Add(c.loading)
				s.add(1, 4, func(int, string) (time.Duration, int) {
					return max(time.Until(loaded), 200*time.Millisecond), http.StatusOK
				})

				s.burst(c.burst, "/")
				s.load(30, time.Minute)
				later := s.load(30, 20*time.Second)
				s.load(30, 10*time.Second)

				if served := later.served(); served < 250 {
					t.Errorf("served %d of a possible 400 requests, want at least 250", served)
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
		s.add(2, 4, everyPageTakes(200*time.Millisecond))

		for _, step := range []struct {
			rate float64
			want bool
		}{{20, false}, {60, true}, {20, false}} {
			s.load(step.rate, time.Minute)

			if got := s.nodes[0].QueueingTimes()["web"]; (got >= 30*time.Second) != step.want {
				t.Errorf("at %v requests a second, queueing for %v; want it to last: %v", step.rate, got, step.want)
			}
		}
	})
}
