package proxy

import (
	"math"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"orch/proxy/turns"
)

const pageTime = 50 * time.Millisecond

// withPath is an application whose pages take pageTime, except for one path.
func withPath(special string, work time.Duration, status int) application {
	return func(container int, path string) (time.Duration, int) {
		if path == special {
			return work, status
		}
		return everyPageTakes(pageTime)(container, path)
	}
}

var (
	working = everyPageTakes(pageTime)
	failing = withPath("/", 0, http.StatusInternalServerError)
	hanging = withPath("/", time.Hour, http.StatusOK)
)

// wantEqualShares checks that every count is within a fraction of their mean.
func wantEqualShares(t *testing.T, counts []int, tolerance float64) {
	t.Helper()

	mean := 0.0
	for _, n := range counts {
		mean += float64(n) / float64(len(counts))
	}

	if deviation := max(float64(slices.Max(counts))-mean, mean-float64(slices.Min(counts))); deviation > tolerance*mean {
		t.Errorf("requests per container = %v, want them within %.0f%% of the mean", counts, 100*tolerance)
	}
}

func TestQuickRequestsAvoidSlowRequests(t *testing.T) {
	withSite(t, 3, func(t *testing.T, s *virtualSite) {
		s.add(6, 2, withPath("/report", 3*time.Second, http.StatusOK))

		pages := s.mixedLoad(66, time.Minute, "/report", 0.02)

		if p95 := pages.quantile(0.95); p95 > time.Second || pages.failedShare() > 0 {
			t.Errorf("p95 = %v, and %.3f failed; want at most 1s, and none", p95, pages.failedShare())
		}
	})
}

func TestSlowContainerGetsFewerRequests(t *testing.T) {
	withSite(t, 3, func(t *testing.T, s *virtualSite) {
		s.add(1, 4, everyPageTakes(time.Second))
		s.add(3, 4, working)

		pages := s.load(40, time.Minute)

		if p99 := pages.quantile(0.99); p99 > 2*time.Second || s.hasLogged("container skipped") {
			t.Errorf("p99 = %v, want at most 2s, and no container skipped", p99)
		}
		wantEqualShares(t, s.received("/")[1:], 0.05)
	})
}

func TestBadContainerIsSkippedAndReported(t *testing.T) {
	for name, bad := range map[string]application{"fails": failing, "hangs": hanging} {
		t.Run(name, func(t *testing.T) {
			withSite(t, 3, func(t *testing.T, s *virtualSite) {
				s.service.HealthPath = "/health"
				s.add(1, asynchronous, bad)
				s.add(3, 4, working)

				s.load(20, 10*time.Second)
				pages := s.load(20, 45*time.Second)
				if rows := s.failingRows(); len(rows) > 0 {
					t.Errorf("failing rows = %v within a minute, want none", rows)
				}

				s.load(20, 80*time.Second)
				if rows, want := s.failingRows(), slices.Repeat([]FailingRow{{"web", 1, 1}}, 3); !slices.Equal(rows, want) {
					t.Errorf("failing rows = %v, want %v", rows, want)
				}
				if failed := pages.failedShare(); failed > 0.03 {
					t.Errorf("%.3f of the requests failed, want at most 0.03", failed)
				}
				wantEqualShares(t, s.received("/")[1:], 0.05)
			})
		})
	}
}

func TestTrialsBackOffUntilOneSucceeds(t *testing.T) {
	withSite(t, 1, func(t *testing.T, s *virtualSite) {
		began := time.Now()
		s.add(1, 4, func(container int, path string) (time.Duration, int) {
			if time.Since(began) < 200*time.Second {
				return failing(container, path)
			}
			return working(container, path)
		})
		s.add(1, 4, working)

		var failedAt []int // in tens of seconds
		for time.Since(began) < 260*time.Second {
			if s.get(0, "/").status != http.StatusOK {
				failedAt = append(failedAt, int(time.Since(began)/(10*time.Second)))
			}
			s.pass(200 * time.Millisecond)
		}

		if want := []int{0, 0, 0, 0, 0, 1, 3, 7, 13, 19}; !slices.Equal(failedAt, want) {
			t.Errorf("failures at %v, want %v", failedAt, want)
		}
		if rows := s.failingRows(); len(rows) > 0 {
			t.Errorf("failing rows = %v after a success, want none", rows)
		}

		s.burst(10, "/again")
		wantEqualShares(t, s.received("/again"), 0)
	})
}

func TestSkippedContainerIsNotReportedWithoutTrials(t *testing.T) {
	withSite(t, 1, func(t *testing.T, s *virtualSite) {
		s.add(1, 4, failing)
		s.add(1, 4, working)

		s.load(10, 5*time.Second)
		s.pass(2 * reportAfter)

		if rows := s.failingRows(); len(rows) > 0 || !s.hasLogged("container skipped") {
			t.Errorf("failing rows = %v, want the container only skipped", rows)
		}
	})
}

func TestAtMostHalfAreSkipped(t *testing.T) {
	for bad, want := range map[int]int{2: 2, 3: 0, 4: 0} {
		withSite(t, 1, func(t *testing.T, s *virtualSite) {
			s.add(bad, 4, failing)
			s.add(4-bad, 4, working)

			s.load(5, 90*time.Second)

			if rows := s.failingRows(); len(rows) != want {
				t.Errorf("%d of 4 containers fail: failing rows = %v, want %d", bad, rows, want)
			}
		})
	}
}

func TestSkippingEndsWhenTheOthersLeave(t *testing.T) {
	withSite(t, 1, func(t *testing.T, s *virtualSite) {
		s.add(1, 4, failing)
		s.add(1, 4, working)
		s.load(5, 90*time.Second)

		s.service.Rows = s.service.Rows[:1]
		s.setTables()

		if rows, status := s.failingRows(), s.get(0, "/other").status; len(rows) > 0 || status != http.StatusOK {
			t.Errorf("failing rows = %v and status = %d, want none and 200", rows, status)
		}
	})
}

// rollout.max_errors can only judge a build that keeps its share, even while an old container is passed over.
func TestBadBuildStaysVisible(t *testing.T) {
	for name, bad := range map[string]application{"fails": failing, "hangs": hanging} {
		t.Run(name, func(t *testing.T) {
			withSite(t, 1, func(t *testing.T, s *virtualSite) {
				s.service.CountBuilds, s.service.Timeout = true, 5*time.Second
				s.add(1, 4, working)
				s.add(1, 4, everyPageTakes(time.Second))
				s.addBuild(2, 2, asynchronous, bad)

				failed := s.load(20, 30*time.Second).failedShare()

				if math.Abs(failed-0.5) > 0.01 {
					t.Errorf("%.2f of the requests failed, want the new build's half", failed)
				}
				for _, b := range s.nodes[0].BuildResponses() {
					if allFailed := b.Failures == b.Requests; allFailed != (b.Build == 2) {
						t.Errorf("responses = %+v, want only build 2 to fail", b)
					}
				}
			})
		})
	}
}

// Plain round robin would send every second request, and so all that fail, to the same build.
func TestRotatedRoundsSpreadARepeatedSequence(t *testing.T) {
	hasBrokenPath := func(_ int, path string) (time.Duration, int) {
		if path == "/broken" {
			return time.Millisecond, http.StatusInternalServerError
		}
		return time.Millisecond, http.StatusOK
	}

	for _, length := range []int64{2, 4, 6, 8} {
		withSite(t, 1, func(t *testing.T, s *virtualSite) {
			s.service.CountBuilds, s.service.RotateRounds = true, true
			s.add(1, asynchronous, hasBrokenPath)
			s.addBuild(2, 1, asynchronous, hasBrokenPath)

			for range 20 {
				for range length - 1 {
					s.get(0, "/")
				}
				s.get(0, "/broken")
			}

			for _, b := range s.nodes[0].BuildResponses() {
				if int64(b.Requests) != 10*length || b.Failures < 8 {
					t.Errorf("sequence of %d: build %d failed %d of %d requests, want about 10 of %d",
						length, b.Build, b.Failures, b.Requests, 10*length)
				}
			}
		})
	}
}

func TestExactTurnsPassOverNothing(t *testing.T) {
	withSite(t, 3, func(t *testing.T, s *virtualSite) {
		s.service.Mode = string(turns.Exact)
		s.add(1, asynchronous, failing)
		s.add(1, asynchronous, hanging)
		s.add(2, asynchronous, working)

		s.load(20, 30*time.Second).served()

		if counts := s.received("/"); slices.Max(counts)-slices.Min(counts) > 1 {
			t.Errorf("requests per container = %v, want a strict order", counts)
		}
	})
}

func TestStickyClientLeavesOnlyAFailingContainer(t *testing.T) {
	for want, app := range map[string]application{"1": everyPageTakes(time.Second), "2": failing} {
		withSite(t, 1, func(t *testing.T, s *virtualSite) {
			s.service.StickyKeys = [][]byte{[]byte("key")}
			s.add(1, asynchronous, app)
			s.add(1, asynchronous, working)

			r := httptest.NewRequest(http.MethodGet, "/", nil)
			r.Header.Set("Cookie", s.get(0, "/login").header.Get("Set-Cookie"))
			s.load(20, minTrialInterval+5*time.Second)

			if got := s.send(0, r).header.Get("Container"); got != want {
				t.Errorf("container = %s, want %s", got, want)
			}
		})
	}
}

func TestOneClientsBrokenPageMovesNoSession(t *testing.T) {
	withSite(t, 1, func(t *testing.T, s *virtualSite) {
		s.service.StickyKeys = [][]byte{[]byte("key")}
		s.add(2, 4, withPath("/broken", 0, http.StatusInternalServerError))
		cookie := s.get(0, "/login").header.Get("Set-Cookie")
		s.load(10, time.Second)

		for _, path := range append(slices.Repeat([]string{"/broken"}, 2*failuresToSkip), "/") {
			r := httptest.NewRequest(http.MethodGet, path, nil)
			r.Header.Set("Cookie", cookie)
			if got := s.send(0, r).header.Get("Container"); got != "1" {
				t.Fatalf("%s went to container %s, want 1", path, got)
			}
		}

		if !s.hasLogged("container no longer skipped") {
			t.Error("the page that works did not end the skipping")
		}
	})
}

func TestClientsThatGiveUpCountAgainstTheBuild(t *testing.T) {
	for patience, wantVerdict := range map[time.Duration]bool{time.Second: false, 10 * time.Second: true} {
		withSite(t, 3, func(t *testing.T, s *virtualSite) {
			s.service.CountBuilds, s.patience = true, patience
			s.add(2, 4, working)
			s.addBuild(2, 1, asynchronous, everyPageTakes(time.Hour))

			s.load(10, 30*time.Second)

			var failures uint64
			for _, p := range s.nodes {
				for _, b := range p.BuildResponses() {
					failures += b.Failures
				}
			}
			if verdict := failures >= 20; verdict != wantVerdict {
				t.Errorf("clients that wait for %v: %d failures, want at least 20: %t", patience, failures, wantVerdict)
			}
		})
	}
}

// TestEjectedRowsAreTheLastResort checks that a full row is waited for, and that an ejected row is
// only used if no other is left.
func TestEjectedRowsAreTheLastResort(t *testing.T) {
	s := newThreeRowService()
	for _, u := range s.rows {
		u.limit = 1
	}
	pick := func(want int, name string, tried ...*upstream) *upstream {
		t.Helper()
		got := 0
		u := s.pick(0, tried, "", unlimited)
		if u != nil {
			got = u.Number
		}
		if got != want {
			t.Errorf("%s: row %d, want %d", name, got, want)
		}
		return u
	}
	one, two := s.rows[0], s.rows[1]
	one.eject(time.Now())
	pick(2, "the next one")
	three := pick(3, "the one after it")
	pick(0, "both are full")
	pick(0, "one is full, one has been tried", two)
	three.release()
	pick(3, "capacity is free again")
	two.drain()
	pick(1, "no other is left", three)
	pick(0, "it is full too", three)
	one.release()
	three.eject(time.Now())
	pick(1, "all have failed")
	one.release()
	one.ejectedUntil.Store(0)
	pick(1, "the ejection has expired")
	if one.state.Load()&stateEjected != 0 {
		t.Error("the row is still ejected")
	}
}

// TestEjectedRowServesWhenOthersAreFull checks that a request tries an ejected row before it is
// rejected.
func TestEjectedRowServesWhenOthersAreFull(t *testing.T) {
	forEachPlainPair(t, testEjectedRowServesWhenOthersAreFull)
}

func testEjectedRowServesWhenOthersAreFull(t *testing.T, pp protocolPair) {
	entered, release := make(chan struct{}), make(chan struct{})
	busy := pp.startRow(t, 1, func(_ http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPut {
			close(entered)
			<-release
		}
	})
	table := untimedTable(busy, pp.startRow(t, 2, nil))
	p := startWithConfig(t, Config{MaxInFlight: 1, Hold: 100 * time.Millisecond}, table)
	held := make(chan struct{})
	p.ejectFor(2, time.Minute)
	go func() {
		defer close(held)
		pp.do(t, "PUT", p.url+"/", "x")
	}()
	await(t, entered, "the request that fills the row")
	for range 3 {
		if resp, _ := pp.do(t, "POST", p.url+"/", "x"); resp.StatusCode != http.StatusOK {
			t.Errorf("status = %s, want 200 from the ejected row", resp.Status)
		}
	}
	close(release)
	await(t, held, "the blocked request to finish")
}

// ejectFor ejects a row for d.
func (p *testProxy) ejectFor(number int, d time.Duration) {
	for _, u := range p.routing.Load().services["acts"].rows {
		if u.Number == number {
			u.eject(time.Now().Add(d - ejectionTime))
		}
	}
}

func TestFallbackRowIsPickedOnlyWhenNoOtherCanBe(t *testing.T) {
	s := newThreeRowService()
	s.fallbacks = 1
	one, two := s.rows[0], s.rows[1]
	want := func(number int, when string, turn uint64, tried ...*upstream) {
		t.Helper()
		got := 0
		if u := s.pick(turn, tried, "", unlimited); u != nil {
			got = u.Number
		}
		if got != number {
			t.Errorf("%s: picked row %d, want %d", when, got, number)
		}
	}
	for turn := range 6 {
		want(turn%2+1, "in turn", uint64(turn))
	}
	want(1, "one was tried", 1, two)
	want(3, "both were tried", 0, one, two)
	one.limit, two.limit = 1, 1
	want(0, "both are full, so the caller waits", 0)
	one.eject(time.Now().Add(time.Hour))
	two.eject(time.Now().Add(time.Hour))
	want(3, "both have failed", 0)
}

func TestFallbackFollowsTheTable(t *testing.T) {
	var served [2]atomic.Int64
	first := startBackend(t, 1, func(http.ResponseWriter, *http.Request) { served[0].Add(1) })
	second := startBackend(t, 2, func(http.ResponseWriter, *http.Request) { served[1].Add(1) })
	p := startWithConfig(t, Config{}, untimedTable(first, second))
	for _, c := range []struct{ fallback, serves [2]bool }{
		{[2]bool{true, false}, [2]bool{false, true}},
		{[2]bool{true, true}, [2]bool{true, true}},
		{[2]bool{false, true}, [2]bool{true, false}},
		{[2]bool{false, false}, [2]bool{true, true}},
	} {
		first.Fallback, second.Fallback = c.fallback[0], c.fallback[1]
		p.SetTable(untimedTable(first, second))
		for range 20 {
			if resp, _ := doRequest(t, "POST", p.url+"/", "x"); resp.StatusCode != http.StatusOK {
				t.Fatalf("fallback %v: status = %s, want 200", c.fallback, resp.Status)
			}
		}
		if got := [2]bool{served[0].Swap(0) > 0, served[1].Swap(0) > 0}; got != c.serves {
			t.Errorf("fallback %v: got requests = %v, want %v", c.fallback, got, c.serves)
		}
	}
}
