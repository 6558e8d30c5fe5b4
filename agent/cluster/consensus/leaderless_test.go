package consensus

import (
	"syscall"
	"testing"
	"testing/synctest"

	"orch/scripts/testkit/testutil"
)

// On a fenced follower, Raft's main loop is blocked on the disk and still reports the last leader.
// The node must report that it has none, and the leader must report the node as unreachable.
func TestFencedFollowerIsLeaderless(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, disks := newFaultyCluster(t, 3, nil)
		leader := c.leader()
		full := c.others(leader)[0]
		testutil.WaitFor(t, "the follower has a leader", func() bool { return full.LeaderlessSince().IsZero() && !full.Fenced() })
		disks[full.cfg.ID].fail(syscall.ENOSPC)
		c.propose("hits the full disk", full)
		testutil.WaitFor(t, "the follower is fenced and leaderless", func() bool {
			s := full.Status()
			return s.Fenced && full.Fenced() && !s.Leaderless.IsZero()
		})
		testutil.WaitFor(t, "the leader reports the follower as unreachable", func() bool {
			_, unreachable := c.leader(full).Silent()[full.cfg.ID]
			return unreachable
		})
		disks[full.cfg.ID].fail(nil)
		testutil.WaitFor(t, "the follower has a leader again", func() bool { return full.LeaderlessSince().IsZero() && !full.Fenced() })
		testutil.WaitFor(t, "the follower is reachable again", func() bool { return len(c.leader().Silent()) == 0 })
		c.waitForAgreement("hits the full disk")
	})
}

// As soon as Leadership reports true, LeaderlessSince must agree.
func TestNewLeaderIsNeverReportedLeaderless(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		s := c.leader()
		for range 3 {
			s.close(t)
			c.reopen(s)
			testutil.WaitFor(t, "the node is leaderless", func() bool { return !s.LeaderlessSince().IsZero() })
			if !<-s.Leadership() {
				t.Fatal("the first value from Leadership is false, want true")
			}
			if since := s.LeaderlessSince(); !since.IsZero() {
				t.Fatalf("the leader reports that it has been leaderless since %v", since)
			}
		}
	})
}
