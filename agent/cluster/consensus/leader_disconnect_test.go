package consensus

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"orch/scripts/testkit/testutil"
)

func TestLeaderCheckWaitsForTheHeartbeatTimeout(t *testing.T) {
	for range 100 {
		if d := leaderCheckDelay(time.Now().Add(-time.Hour), 3*time.Hour); d < 2*time.Hour-time.Minute || d > 3*time.Hour {
			t.Fatalf("delay = %v, want between two and three hours", d)
		}
	}
}

// With Raft's own timer, one follower in three notices within one and a half timeouts, so all six
// would hardly ever do so.
func TestFollowersDetectDisconnectedLeaderAfterOneTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const timeout = time.Second
		c := newCluster(t, 1, nil)
		old := c.leader()
		for i := range 6 {
			cfg := c.config(fmt.Sprint("f", i))
			cfg.Timings.Heartbeat, cfg.Timings.Election = timeout, timeout
			s := c.open(cfg)
			c.nodes = append(c.nodes, s)
			testutil.WaitFor(t, "the follower is a member", func() bool { return old.AddNonvoter(timeoutCtx(t, testTimeout), cfg.ID, s.Addr()) == nil })
		}
		allFollow := func(want string) bool {
			return !slices.ContainsFunc(c.others(old), func(s *testNode) bool { id, _ := s.Leader(); return id != want })
		}
		testutil.WaitFor(t, "all followers know the leader", func() bool { return allFollow(old.cfg.ID) })
		old.close(t)
		closed := time.Now()
		testutil.WaitFor(t, "all followers have lost the leader", func() bool { return allFollow("") })
		if took := time.Since(closed); took >= timeout*3/2 {
			t.Errorf("the last follower noticed after %v, want less than 1.5 times the timeout of %v", took, timeout)
		}
	})
}
