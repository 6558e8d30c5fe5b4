package consensus

import (
	"math/rand/v2"
	"time"

	"github.com/hashicorp/raft"
)

// A follower looks only now and then whether its leader is overdue, so that it notices after one
// to three time-outs, and an election needs the slower of two. Where a peer has hung up, as the
// kernel does for a process that has ended, it looks when one time-out is over. A leader that is
// only slow hangs up on nobody, and keeps the benefit of the doubt.

// leaderCheckDelay is the time until a leader that was last heard then is overdue, and up to a third of
// the time-out by chance, so that two followers do not ask for votes at once.
func leaderCheckDelay(lastContact time.Time, timeout time.Duration) time.Duration {
	return max(0, time.Until(lastContact.Add(timeout))) + rand.N(timeout/3)
}

// checkLeaderNow has a follower check now what it would check later. Raft does so when its
// time-out gets shorter.
func checkLeaderNow(r *raft.Raft) error {
	current := r.ReloadableConfig()
	if r.State() != raft.Follower || r.LastContact().IsZero() || time.Since(r.LastContact()) < current.HeartbeatTimeout {
		return nil
	}
	longer := current
	longer.HeartbeatTimeout++
	longer.ElectionTimeout++ // it may not be the shorter one
	if err := r.ReloadConfig(longer); err != nil {
		return err
	}
	return r.ReloadConfig(current)
}
