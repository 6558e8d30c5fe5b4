package consensus

import (
	"math/rand/v2"
	"time"

	"github.com/hashicorp/raft"
)

// A follower checks only periodically whether its leader has timed out, so it notices after one to
// three timeouts, and an election needs the slower of two followers. When a peer closes its
// connection, as the kernel does for a process that has exited, the follower checks as soon as one
// timeout has passed. A leader that is merely slow closes no connections and gets the usual time.

// leaderCheckDelay returns the time until the leader times out, plus a random jitter of up to a
// third of the timeout so that two followers do not start an election at the same moment.
func leaderCheckDelay(lastContact time.Time, timeout time.Duration) time.Duration {
	return max(0, time.Until(lastContact.Add(timeout))) + rand.N(timeout/3)
}

// checkLeaderNow makes a follower check for a heartbeat timeout immediately. Raft does that when
// its timeout is shortened.
func checkLeaderNow(r *raft.Raft) error {
	current := r.ReloadableConfig()
	if r.State() != raft.Follower || r.LastContact().IsZero() || time.Since(r.LastContact()) < current.HeartbeatTimeout {
		return nil
	}
	longer := current
	longer.HeartbeatTimeout++
	longer.ElectionTimeout++ // must not be less than HeartbeatTimeout
	if err := r.ReloadConfig(longer); err != nil {
		return err
	}
	return r.ReloadConfig(current)
}
