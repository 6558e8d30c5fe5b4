package control

import (
	"math/rand/v2"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

// visitors sends requests round robin to the containers in rotation, and reports them once a second, as a node does.
type visitors struct {
	c         *fakeCluster
	perSecond int
	// respond returns a container's status, or 0 if the request is not sent.
	respond func(visit) int

	began  time.Time
	turn   int
	random *rand.Rand
	totals fsm.ErrorTotals
}

type visit struct {
	isNew bool
	// elapsed is counted from the start of the update, and age from when the container became healthy.
	elapsed, age time.Duration
	chance       float64
}

func statusIf(fails bool, status int) int {
	if fails {
		return status
	}
	return http.StatusOK
}

func allWork(visit) int            { return http.StatusOK }
func newFails(v visit) int         { return statusIf(v.isNew, http.StatusInternalServerError) }
func newIsUnavailable(v visit) int { return statusIf(v.isNew, http.StatusServiceUnavailable) }

// visitUpdate applies revision 2 with the settings of a Compose service.
func visitUpdate(c *fakeCluster, perSecond int, respond func(visit) int, change ...func(*appspec.Spec)) *visitors {
	spec := specWithImage("acts:2", func(s *appspec.Spec) {
		s.Health.StartTimeout = appspec.Duration(10 * time.Minute)
		s.Rollout.Steady, s.Rollout.HealthyWithin = 0, 2*s.Health.StartTimeout
	})
	for _, f := range change {
		f(&spec)
	}
	c.mustPropose(fsm.PutService{Spec: spec})

	return &visitors{c: c, perSecond: perSecond, respond: respond, began: time.Now(), random: rand.New(rand.NewPCG(1, 2))}
}

func (s *visitors) visitForASecond() {
	time.Sleep(time.Second)
	synctest.Wait()

	v := s.c.View()
	sv, rows := v.Services[0], v.Rotation("acts")
	if len(rows) == 0 || !fsm.CountsBuilds(v, sv) || !v.HasDefaultErrorLimit(sv) {
		return
	}

	var updated, old fsm.ResponseCounts
	var unavailable int64
	for range s.perSecond {
		s.turn++
		row := rows[s.turn%len(rows)]
		isNew := row.Build == sv.Newest().Build
		status := s.respond(visit{isNew, time.Since(s.began), time.Since(time.UnixMilli(row.Since)), s.random.Float64()})

		counts := &old
		if isNew {
			counts = &updated
		}
		if status != 0 {
			counts.Requests++
		}
		if status >= http.StatusInternalServerError {
			counts.Failures++
		}
		if isNew && status == http.StatusServiceUnavailable {
			unavailable++
		}
	}

	s.totals = s.totals.Add(fsm.WindowErrors(updated, old, unavailable))
	report := fsm.ReportResponses{Node: "a", Service: "acts", Revision: sv.Newest().Number, Errors: s.totals}
	s.c.mustPropose(report)
}

// visitUntilEnd returns revision 2 when its rollout has ended, and how long that took.
func (s *visitors) visitUntilEnd() (fsm.Revision, time.Duration) {
	for revisionIs(2, fsm.Rolling)(s.c.View()) {
		if time.Since(s.began) > 20*time.Minute {
			s.c.t.Fatalf("the update hangs\n%s", s.c.dump())
		}
		s.visitForASecond()
	}
	return s.c.View().Services[0].Revisions[1], time.Since(s.began)
}

func (s *visitors) visitFor(d time.Duration) {
	for range d / time.Second {
		s.visitForASecond()
	}
}

func TestDefaultErrorLimitDoesNoHarm(t *testing.T) {
	const broken, unavailable = http.StatusInternalServerError, http.StatusServiceUnavailable
	onlyAtFirst := func(v visit) int {
		if v.elapsed > 8*time.Second {
			return 0
		}
		return newIsUnavailable(v)
	}

	for name, tc := range map[string]struct {
		replicas, perSecond int
		respond             func(visit) int
		limit               appspec.Percent
		delay               time.Duration // at most, against an update without requests
	}{
		"a good version":     {2, 30, allWork, "", 0},
		"a database outage":  {2, 30, func(visit) int { return broken }, "", 0},
		"an outage begins":   {1, 30, func(v visit) int { return statusIf(v.elapsed > 5*time.Second, broken) }, "", 0},
		"both fail a third":  {2, 30, func(v visit) int { return statusIf(v.chance < 1.0/3, broken) }, "", 0},
		"a maintenance page": {2, 30, newIsUnavailable, "100%", 0},
		"a quiet site":       {1, 2, onlyAtFirst, "", time.Minute},
		"errors at its start": {1, 30, func(v visit) int {
			return statusIf(v.isNew && v.age < 3*time.Second, broken)
		}, "", 0},
		"a cache hides an outage from the old version": {1, 30, func(v visit) int {
			return statusIf(v.isNew || v.elapsed > 30*time.Second, broken)
		}, "", 30 * time.Second},
		"503 for five minutes": {1, 4, func(v visit) int {
			return statusIf(v.isNew && v.age < 5*time.Minute, unavailable)
		}, "", 5*time.Minute + 10*time.Second},
		"503 in each of three replicas": {3, 12, func(v visit) int {
			return statusIf(v.isNew && v.age < 90*time.Second, unavailable)
		}, "", 5 * time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			var control time.Duration
			withDeployedService(t, tc.replicas, nil, func(c *fakeCluster, _ func()) {
				_, control = visitUpdate(c, 0, allWork).visitUntilEnd()
			})

			withDeployedService(t, tc.replicas, nil, func(c *fakeCluster, _ func()) {
				setLimit := func(s *appspec.Spec) { s.Rollout.MaxErrors = tc.limit }
				r, took := visitUpdate(c, tc.perSecond, tc.respond, setLimit).visitUntilEnd()
				if delay := took - control; r.Outcome != fsm.Good || delay > tc.delay+time.Second {
					t.Errorf("the update is %s (%s), %v later than without requests; want good, and at most %v",
						r.Outcome, r.Reason, delay, tc.delay)
				}
			})
		})
	}
}

func TestVersionThatFailsItsRequestsIsRolledBack(t *testing.T) {
	mostFail := func(v visit) int { return statusIf(v.isNew && v.chance < 0.8, http.StatusInternalServerError) }
	oneBurst := func(v visit) int {
		if v.elapsed > 5*time.Second {
			return 0
		}
		return newFails(v)
	}

	for name, tc := range map[string]struct {
		replicas, perSecond int
		respond             func(visit) int
		after               time.Duration
		reason              string
	}{
		"every request":            {2, 10, newFails, time.Minute, "failed its requests for 1m: "},
		"most requests":            {2, 10, mostFail, time.Minute, "failed its requests for 1m: "},
		"too few within steady":    {1, 2, newFails, time.Minute, "failed, against 0 of"},
		"one burst of requests":    {1, 30, oneBurst, time.Minute, "failed, against 0 of"},
		"503 beyond start_timeout": {1, 4, newIsUnavailable, 2 * time.Minute, "502 or 503 for 2m: "},
	} {
		t.Run(name, func(t *testing.T) {
			withDeployedService(t, tc.replicas, nil, func(c *fakeCluster, _ func()) {
				r, took := visitUpdate(c, tc.perSecond, tc.respond, func(s *appspec.Spec) {
					s.Health.StartTimeout = appspec.Duration(2 * time.Minute)
				}).visitUntilEnd()

				if r.Outcome != fsm.Failed || !strings.Contains(r.Reason, tc.reason) || (took-tc.after).Abs() > 10*time.Second {
					t.Errorf("the update is %s after %v (%s), want failed after %v with %q", r.Outcome, took, r.Reason,
						tc.after, tc.reason)
				}

				c.waitUntil(5*time.Second, "only the old version runs", allRunning(tc.replicas, "acts:1"))
				for _, command := range c.commands() {
					if renew, ok := command.(fsm.Renew); ok && renew.Build == 2 {
						t.Errorf("an old container was replaced: %+v", renew)
					}
				}
			})
		})
	}
}

func TestHeldUpdateSaysWhyAndKeepsItsDeadlineAcrossLeaders(t *testing.T) {
	withDeployedService(t, 2, nil, func(c *fakeCluster, stop func()) {
		visitors := visitUpdate(c, 10, newFails)
		visitors.visitFor(30 * time.Second)

		const want = "the new version fails 100% of its requests, and the old one 0%"
		pending := Upcoming(c.View(), nowMillis(), nil)
		if len(pending) != 1 || pending[0].Code != fsm.CauseRollBack || !strings.Contains(pending[0].Reason, want) {
			t.Fatalf("pending = %+v, want a rollback, because %s", pending, want)
		}
		due := nowMillis() + pending[0].DueMS

		stop()
		_, stopNext := c.startLeader("b")
		defer stopNext()

		if r, _ := visitors.visitUntilEnd(); r.Outcome != fsm.Failed || r.Ended < due || r.Ended > due+2000 {
			t.Errorf("the update is %s at %d, want failed at %d", r.Outcome, r.Ended, due)
		}
	})
}

func TestRegressionThatIsReportedAfterTheLastReplacement(t *testing.T) {
	for want, respond := range map[fsm.Outcome]func(visit) int{fsm.Failed: newFails, fsm.Good: allWork} {
		withDeployedService(t, 1, nil, func(c *fakeCluster, _ func()) {
			visitors := visitUpdate(c, 10, respond)
			c.waitUntil(time.Minute, "the old container is replaced", servesOldVersion(0))

			failed := fsm.ResponseCounts{Requests: 30, Failures: 30}
			visitors.totals = fsm.WindowErrors(failed, fsm.ResponseCounts{Requests: 30}, 0)
			c.mustPropose(fsm.ReportResponses{Node: "a", Service: "acts", Revision: 2, Errors: visitors.totals})
			c.holdsFor(10*time.Second, "the update does not finish", revisionIs(2, fsm.Rolling))

			if r, _ := visitors.visitUntilEnd(); r.Outcome != want {
				t.Errorf("the update is %s (%s), want %s", r.Outcome, r.Reason, want)
			}
		})
	}
}

func TestRollbackHasNoErrorLimit(t *testing.T) {
	withDeployedService(t, 2, nil, func(c *fakeCluster, _ func()) {
		visitUpdate(c, 10, newFails).visitUntilEnd()
		c.mustPropose(fsm.RollBack{Service: "acts", Left: 3, To: 2, By: "alice"})

		totals := fsm.WindowErrors(fsm.ResponseCounts{Requests: 99, Failures: 99}, fsm.ResponseCounts{Requests: 99}, 0)
		c.mustPropose(fsm.ReportResponses{Node: "a", Service: "acts", Revision: 4, Errors: totals})
		c.waitUntil(30*time.Second, "the rollback is good", revisionIs(4, fsm.Good))
	})
}
