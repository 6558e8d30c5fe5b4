package control

import (
	"strings"
	"testing"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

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
