package control

import (
	"net/http"
	"slices"
	"testing"
	"time"

	"orch/agent/control/health"
	"orch/fsm"
	"orch/fsm/appspec"
)

// serveEvery makes acts/1 serve a request at each interval.
func (c *fakeCluster) serveEvery(interval time.Duration) {
	start := time.Now()
	c.locked(func() { c.sinceSuccess = func() time.Duration { return time.Since(start) % interval } })
}

func (c *fakeCluster) stopServing() {
	last := time.Now()
	c.locked(func() { c.sinceSuccess = func() time.Duration { return time.Since(last) } })
}

// failFirstRow makes the HTTP check of acts/1 time out, and its health command have a result.
func (c *fakeCluster) failFirstRow(result ExecResult) {
	c.net.container(rowAddr(mustRow(c.t, c, 1))).setFaults(false, true)
	c.locked(func() {
		c.exec = func(row fsm.Container) (ExecResult, error) {
			if row.Number == 1 && row.Generation == 1 {
				return result, nil
			}
			return ExecResult{}, nil
		}
	})
}

func overloadSpec(command ...string) appspec.Spec {
	s := testSpec(2)
	s.Health.Silence = appspec.Duration(20 * time.Second)
	s.Health.Failures = 3
	s.Health.Command = command
	return s
}

func firstRowReplaced(v *fsm.State) bool { return v.Containers[0].Generation > 1 }

func TestOverloadedContainerIsLeftAloneUntilItHangs(t *testing.T) {
	for name, tt := range map[string]struct {
		spec   appspec.Spec
		result ExecResult
	}{
		"http":            {overloadSpec(), ExecResult{}},
		"command":         {overloadSpec("curl"), ExecResult{TimedOut: true}},
		"curl -m":         {overloadSpec("curl"), ExecResult{Code: 28}},
		"curl -m or exit": {overloadSpec("sh"), ExecResult{Code: 1, Output: "curl: (28) Operation timed out"}},
	} {
		t.Run(name, func(t *testing.T) {
			withRolledOutService(t, tt.spec, func(c *fakeCluster, elect func(string)) {
				before := c.View().Containers
				unchanged := func(v *fsm.State) bool { return slices.Equal(v.Containers, before) }
				c.serveEvery(300 * time.Millisecond)
				c.failFirstRow(tt.result)
				c.holdsFor(time.Minute, "no row changes", unchanged)

				elect("b")
				c.holdsFor(time.Minute, "no row changes under a new leader", unchanged)
				c.serveEvery(8 * time.Second)
				c.holdsFor(time.Minute, "no row changes between slow responses", unchanged)

				c.stopServing()
				c.waitUntil(time.Minute, "it is replaced", firstRowReplaced)
			})
		})
	}
}

func TestSlowResponseEndsUnresponsiveStatus(t *testing.T) {
	withRolledOutService(t, overloadSpec(), func(c *fakeCluster, _ func(string)) {
		unchanged := c.sameGenerations(c.generations())
		c.serveEvery(8 * time.Second)
		c.failFirstRow(ExecResult{})

		c.waitUntil(8*time.Second, "it gets a stand-in", func(v *fsm.State) bool { return len(v.Containers) == 3 })
		c.waitUntil(10*time.Second, "the stand-in is removed", unchanged)
		c.holdsFor(time.Minute, "it is not replaced", unchanged)
	})
}

func TestEarlierRequestsDoNotExcuseAHungContainer(t *testing.T) {
	withRolledOutService(t, overloadSpec(), func(c *fakeCluster, _ func(string)) {
		c.stopServing()
		c.failFirstRow(ExecResult{})
		c.waitUntil(25*time.Second, "it is replaced after health.silence", firstRowReplaced)
	})
}

func TestRequestsDoNotExcuseAFailedCheck(t *testing.T) {
	withRolledOutService(t, overloadSpec("curl"), func(c *fakeCluster, _ func(string)) {
		c.serveEvery(time.Millisecond)
		c.failFirstRow(ExecResult{Code: 22})
		c.waitUntil(time.Minute, "it is replaced", firstRowReplaced)
	})
}

func TestRequestsDoNotExcuseAVersionOnTrial(t *testing.T) {
	s := overloadSpec()
	withRolledOutService(t, s, func(c *fakeCluster, _ func(string)) {
		s.Image = "acts:2"
		c.mustPropose(fsm.PutService{Spec: s})
		v := c.View()

		isExcused := func(row fsm.Container) bool {
			history := health.History{WasHealthy: true, FirstTimeout: nowMillis() - 2}
			check := health.Check{View: v, Service: v.Services[0], Row: row, Ended: nowMillis(),
				Result: health.Result{Outcome: health.TimedOut}, LastServed: nowMillis() - 1}
			return history.Record(check, &health.PassedBuilds{}) == health.Excused
		}

		row := mustRow(c.t, c, 1)
		if !isExcused(row) {
			c.t.Error("the timeouts of the good version cannot be excused")
		}

		row.Build = v.Services[0].Newest().Build
		if isExcused(row) {
			c.t.Error("the timeouts of the new version can be excused")
		}
	})
}

func TestRequestsExcuseOnlyACheckThatPassesInTheEnd(t *testing.T) {
	withRolledOutService(t, webSpec(1), func(c *fakeCluster, _ func(string)) {
		c.serveEvery(300 * time.Millisecond)
		c.delayChecks(5 * time.Second)
		c.holdsFor(2*time.Minute, "it is only overloaded", allPass(1))

		c.failChecks(frozen, everyContainer)
		c.waitUntil(2*time.Minute, "its database is frozen", func(v *fsm.State) bool { return v.FailsTogether("acts") })
	})
}

// delayChecks makes health checks wait in a queue that other pages skip, as with PHP behind nginx.
func (c *fakeCluster) delayChecks(delay time.Duration) {
	c.net.locked(func() {
		c.net.application = func(_ *fakeContainer, _ http.ResponseWriter, r *http.Request) {
			if r.URL.Path != "/health" {
				return
			}

			select {
			case <-r.Context().Done():
			case <-time.After(delay):
			}
		}
	})
}
