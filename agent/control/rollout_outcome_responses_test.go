package control

import (
	"slices"
	"strings"
	"testing"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

// The defaults of rollout.steady and rollout.healthy_within.
const (
	defaultSteady        = 10 * time.Second
	defaultHealthyWithin = 30 * time.Second
)

// beginWatchedUpdate returns once the first container of revision 2 is healthy.
func beginWatchedUpdate(c *fakeCluster, limit appspec.Percent, order string) {
	c.mustPropose(fsm.SetLevel{Level: fsm.ExplicitSettingsLevel, Seen: c.View().Applied})
	c.mustPropose(fsm.PutService{Spec: specWithImage("acts:2", func(s *appspec.Spec) {
		s.Rollout = appspec.Rollout{
			Parallel: 1, Order: order, MaxErrors: limit,
			Steady: appspec.Duration(defaultSteady), HealthyWithin: appspec.Duration(defaultHealthyWithin),
		}
	})})

	c.waitUntil(time.Minute, "a new container is healthy", func(v *fsm.State) bool { return countHealthyOfBuild(v, 2) > 0 })
}

func countHealthyOfBuild(v *fsm.State, build uint64) int {
	isOther := func(row fsm.Container) bool { return row.Build != build }
	return countHealthy(slices.DeleteFunc(slices.Clone(v.Rows("acts")), isOther))
}

func servesOldVersion(n int) func(*fsm.State) bool {
	return func(v *fsm.State) bool { return countHealthyOfBuild(v, 1) == n && revisionIs(2, fsm.Rolling)(v) }
}

func reportFirstResponse(c *fakeCluster, node string, first fsm.FirstResponse) {
	revision := c.View().Services[0].Newest().Number
	c.mustPropose(fsm.ReportResponses{Node: node, Service: "acts", Revision: revision, FirstResponse: first})
}

// timeUpdate returns how long an update of three containers takes in virtual time, and its reason. The reports are
// two seconds apart.
func timeUpdate(
	t *testing.T, limit appspec.Percent, order string, reports ...fsm.FirstResponse,
) (took time.Duration, reason string) {
	withDeployedService(t, 3, nil, func(c *fakeCluster, _ func()) {
		beginWatchedUpdate(c, limit, order)
		began := time.Now()

		for _, first := range reports {
			reportFirstResponse(c, "a", first)
			c.holdsFor(2*time.Second, "the update is under way", revisionIs(2, fsm.Rolling))
		}

		c.waitUntil(5*time.Minute, "the update is good", revisionIs(2, fsm.Good))
		took = time.Since(began)
		reason = c.View().Services[0].Newest().Reason
	})
	return took, reason
}

func TestWaitForFirstResponseIsBounded(t *testing.T) {
	const awaited, seen = fsm.FirstResponseAwaited, fsm.FirstResponseSeen
	const onePass = time.Second

	for name, tc := range map[string]struct {
		limit   appspec.Percent
		order   string
		reports []fsm.FirstResponse
		waits   bool
	}{
		"ordinary traffic":       {"5%", "", []fsm.FirstResponse{seen}, false},
		"a slow first response":  {"5%", "", []fsm.FirstResponse{awaited, seen}, false},
		"a long poll after that": {"5%", "", []fsm.FirstResponse{seen, awaited}, false},
		"no limit":               {"", "", []fsm.FirstResponse{awaited}, false},
		"only long polls":        {"5%", "", []fsm.FirstResponse{awaited}, true},
		"they stop first":        {"5%", appspec.StopFirst, []fsm.FirstResponse{awaited}, true},
	} {
		t.Run(name, func(t *testing.T) {
			withoutTraffic, _ := timeUpdate(t, tc.limit, tc.order)
			took, reason := timeUpdate(t, tc.limit, tc.order, tc.reports...)

			var want time.Duration
			if tc.waits {
				want = defaultHealthyWithin
			}
			if delay := took - withoutTraffic; (delay - want).Abs() > onePass {
				t.Errorf("the update was delayed by %v, want %v", delay, want)
			}
			if strings.Contains(reason, noResponseReason) != tc.waits {
				t.Errorf("reason = %q, want a warning: %t", reason, tc.waits)
			}
		})
	}
}

func TestHangingVersionIsRolledBackAcrossLeaders(t *testing.T) {
	withDeployedService(t, 2, nil, func(c *fakeCluster, stop func()) {
		beginWatchedUpdate(c, "5%", "")
		reportFirstResponse(c, "a", fsm.FirstResponseAwaited)
		c.holdsFor(15*time.Second, "the old version serves", servesOldVersion(2))

		pending := Upcoming(c.View(), nowMillis(), nil)
		if len(pending) != 1 || !strings.Contains(pending[0].Reason, noResponseReason) || pending[0].DueMS == noDueTime {
			t.Errorf("pending = %+v, want the wait for a response, with its end", pending)
		}

		stop()
		_, stopNext := c.startLeader("b")
		defer stopNext()
		c.holdsFor(20*time.Second, "the old version serves until the requests time out", servesOldVersion(2))

		reportFailures(c, "a", 2, 20, 20)
		c.waitUntil(2*time.Second, "the update is rolled back", func(v *fsm.State) bool {
			return v.Services[0].Newest().From == 1
		})
		c.waitUntil(5*time.Second, "only the old version runs", allRunning(2, "acts:1"))
	})
}

func TestQuietServiceIsRolledBackOnlyIfItsNewVersionAloneFails(t *testing.T) {
	for name, tc := range map[string]struct {
		first                    fsm.FirstResponse
		newFailures, oldFailures int64
		want                     fsm.Outcome
	}{
		"the long polls of one visitor": {fsm.FirstResponseAwaited, 4, 0, fsm.Good},
		"long polls end on both":        {fsm.FirstResponseAwaited, 5, 1, fsm.Good},
		"it has responded":              {fsm.FirstResponseSeen, 5, 0, fsm.Good},
		"it hangs":                      {fsm.FirstResponseAwaited, 5, 0, fsm.Failed},
	} {
		t.Run(name, func(t *testing.T) {
			withDeployedService(t, 2, nil, func(c *fakeCluster, _ func()) {
				beginWatchedUpdate(c, "5%", "")
				total := fsm.CompareWindow(fsm.ResponseCounts{Requests: tc.newFailures, Failures: tc.newFailures},
					fsm.ResponseCounts{Requests: 8, Failures: tc.oldFailures})
				c.mustPropose(fsm.ReportResponses{Node: "a", Service: "acts", Revision: 2, Total: total, FirstResponse: tc.first})

				// A rollback may have to wait for the leader to confirm its image.
				afterTheWait := planRows(c.View(), nowMillis()+time.Minute.Milliseconds())
				if goesOn := len(afterTheWait) > 0; goesOn != (tc.want == fsm.Good) {
					t.Errorf("plan after the wait = %+v, want a step only if the update goes on", afterTheWait)
				}

				c.waitUntil(5*time.Minute, "the update has ended as it should", revisionIs(2, tc.want))
			})
		})
	}
}

func TestFirstResponseEndsTheWait(t *testing.T) {
	withDeployedService(t, 1, nil, func(c *fakeCluster, _ func()) {
		beginWatchedUpdate(c, "5%", "")
		reportFirstResponse(c, "a", fsm.FirstResponseAwaited)
		c.holdsFor(15*time.Second, "the old version serves", servesOldVersion(1))

		reportFirstResponse(c, "b", fsm.FirstResponseSeen)
		c.waitUntil(2*time.Second, "the old container is replaced", servesOldVersion(0))
	})
}

func TestFirstRequestHangsAfterTheLastReplacement(t *testing.T) {
	withDeployedService(t, 1, nil, func(c *fakeCluster, _ func()) {
		beginWatchedUpdate(c, "5%", "")
		c.waitUntil(time.Minute, "the old container is replaced", servesOldVersion(0))

		reportFirstResponse(c, "a", fsm.FirstResponseAwaited)
		c.holdsFor(defaultHealthyWithin-time.Second, "the update waits", revisionIs(2, fsm.Rolling))
		c.waitUntil(3*time.Second, "the update goes on", revisionIs(2, fsm.Good))
	})
}

func TestRollbackWaitsForNoResponse(t *testing.T) {
	withDeployedService(t, 2, nil, func(c *fakeCluster, _ func()) {
		beginWatchedUpdate(c, "5%", "")
		reportFirstResponse(c, "a", fsm.FirstResponseAwaited)
		c.mustPropose(fsm.PutService{Spec: specWithImage("acts:3", func(s *appspec.Spec) {
			s.Rollout.MaxErrors = "5%"
		})})

		c.mustPropose(fsm.RollBack{Service: "acts", Left: 3, To: 2, By: "alice"})
		reportFirstResponse(c, "a", fsm.FirstResponseAwaited)
		c.waitUntil(defaultHealthyWithin, "the rollback is good", revisionIs(4, fsm.Good))
	})
}

func beginJudgedUpdate(c *fakeCluster, limit appspec.Percent) {
	c.mustPropose(fsm.SetLevel{Level: fsm.TrafficLevel, Seen: c.View().Applied})
	c.mustPropose(fsm.PutService{Spec: specWithImage("acts:2", func(s *appspec.Spec) {
		s.Rollout.MaxErrors, s.Rollout.Steady = limit, appspec.Duration(5*time.Second)
	})})
	c.waitUntil(time.Minute, "the stand-in is healthy", healthyRows(3))
}

// reportFailures reports responses of the new version, and nine times as many good ones of the old.
func reportFailures(c *fakeCluster, node string, revision uint64, failures, requests int64) {
	total := fsm.CompareWindow(fsm.ResponseCounts{Requests: requests, Failures: failures}, fsm.ResponseCounts{Requests: 9 * requests})
	c.mustPropose(fsm.ReportResponses{Node: node, Service: "acts", Revision: revision, Total: total})
}

func TestFailedRequestsRollBackAcrossLeaders(t *testing.T) {
	withDeployedService(t, 2, nil, func(c *fakeCluster, stop func()) {
		beginJudgedUpdate(c, "5%")
		reportFailures(c, "a", 2, 7, 100)
		c.holdsFor(2*time.Second, "seven failures may be chance", revisionIs(2, fsm.Rolling))
		stop()
		_, stopNext := c.startLeader("b")
		defer stopNext()
		reportFailures(c, "b", 2, 7, 100)
		c.waitUntil(time.Minute, "the rollback is good", revisionIs(3, fsm.Good))
		c.waitUntil(time.Minute, "only the old version runs", allRunning(2, "acts:1"))
		if got, want := c.View().Services[0].Revisions[1].Reason, "14 of 200 failed, against 0 of 1,800"; !strings.HasSuffix(got, want) {
			t.Errorf("reason = %q, want it to end with %q", got, want)
		}

		c.mustPropose(fsm.RollBack{Service: "acts", Left: 3, To: 2, By: "alice"})
		reportFailures(c, "a", 4, 200, 200)
		c.waitUntil(time.Minute, "a rollback is not judged", revisionIs(4, fsm.Good))
	})
}

func TestResponsesThatDoNotFailAnUpdate(t *testing.T) {
	for name, tc := range map[string]struct {
		limit              appspec.Percent
		failures, requests int64
		tooFew             bool
	}{
		"no limit": {"", 200, 200, false}, "within the limit": {"5%", 40, 1000, false},
		"few requests": {"5%", 5, 5, true}, "no requests": {"5%", 0, 0, true},
	} {
		withDeployedService(t, 2, nil, func(c *fakeCluster, _ func()) {
			beginJudgedUpdate(c, tc.limit)
			reportFailures(c, "a", 2, tc.failures, tc.requests)
			c.waitUntil(time.Minute, name+": the update is good", revisionIs(2, fsm.Good))
			if reason := c.View().Services[0].Newest().Reason; strings.Contains(reason, "too few") != tc.tooFew {
				t.Errorf("%s: reason = %q, want a note on too few requests: %v", name, reason, tc.tooFew)
			}
		})
	}
}
