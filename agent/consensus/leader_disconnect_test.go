package consensus

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"orch/scripts/local"
)

func TestLeaderCheckWaitsForTheHeartbeatTimeout(t *testing.T) {
	for range 100 {
		if d := leaderCheckDelay(time.Now().Add(-time.Hour), 3*time.Hour); d < 2*time.Hour-time.Minute || d > 3*time.Hour {
			t.Fatalf("overdue in %v, want two hours to three", d)
		}
	}
}

// By Raft's own timer one follower in three has noticed after one and a half time-outs, and all of
// six hardly ever. A busy machine may hold them up, so it is tried again.
func TestFollowersDetectDisconnectedLeaderAfterOneTimeout(t *testing.T) {
	t.Parallel()
	const timeout = time.Second
	c := newCluster(t, 1, nil)
	old := c.leader()
	for i := range 6 {
		cfg := c.config(fmt.Sprint("f", i))
		cfg.Timings.Heartbeat, cfg.Timings.Election = timeout, timeout
		s := c.open(cfg)
		c.nodes = append(c.nodes, s)
		local.Until(t, "it is a member", func() bool { return old.AddNonvoter(timeoutCtx(t, testTimeout), cfg.ID, s.Addr()) == nil })
	}
	allFollow := func(want string) bool {
		return !slices.ContainsFunc(c.others(old), func(s *testNode) bool { id, _ := s.Leader(); return id != want })
	}
	var took time.Duration
	for range 5 {
		local.Until(t, "all know the leader", func() bool { return allFollow(old.cfg.ID) })
		old.close(t)
		ended := time.Now()
		local.Until(t, "all miss it", func() bool { return allFollow("") })
		if took = time.Since(ended); took < timeout*3/2 {
			return
		}
		c.reopen(old)
	}
	t.Errorf("the last follower noticed after %v, with a time-out of %v", took, timeout)
}
