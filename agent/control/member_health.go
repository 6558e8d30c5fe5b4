package control

import (
	"context"
	"sync"
	"time"

	"orch/fsm"
)

// memberHealth describes whether a Raft member can acknowledge the leader's writes. A member is
// healthy if gossip reports it alive, its API responds, its disk accepts writes, both it and the
// leader report that heartbeats arrive, and its applied index keeps up with the leader's. The zero
// value means unknown, which counts as unhealthy.
type memberHealth struct {
	Healthy bool
	For     time.Duration // how long it has been continuously healthy in this term
	Applied uint64
}

// assumeAllHealthy reports every member as healthy, to find out what would be planned in that case.
func assumeAllHealthy(list []Voter) map[string]memberHealth {
	out := map[string]memberHealth{}
	for _, m := range list {
		out[m.ID] = memberHealth{Healthy: true, For: time.Hour}
	}
	return out
}

// memberProgress tracks the health of a Raft member during this term.
type memberProgress struct {
	targetIndex  uint64    // next index that it must reach
	targetSetAt  time.Time // when targetIndex was set
	applied      uint64
	healthySince time.Time // zero while it is unhealthy
}

// update records a member's report. leader is the leader's applied index from before the request.
func (p *memberProgress) update(r Report, unreachable bool, leaderIndex uint64, now time.Time) {
	p.applied = r.Applied
	if p.targetIndex == 0 {
		p.targetIndex, p.targetSetAt = leaderIndex, now
	}
	reached := r.Applied >= p.targetIndex
	switch {
	case r.Fenced || r.NoLeader || unreachable:
		p.healthySince = time.Time{}
	case reached && p.healthySince.IsZero():
		p.healthySince = now
	case !reached && now.Sub(p.targetSetAt) >= lagLimit:
		p.healthySince = time.Time{}
	}
	if reached {
		p.targetIndex, p.targetSetAt = leaderIndex, now
	}
}

// checkMembers queries all members concurrently. The leader counts as healthy, because its term
// would have ended if it were fenced.
func (r *nodeReconciler) checkMembers(ctx context.Context, v *fsm.State, list []Voter) map[string]memberHealth {
	unreachable, old := r.voters.Silent(), r.progress
	r.progress = map[string]*memberProgress{}

	out := map[string]memberHealth{r.cfg.Node: {Healthy: true, For: time.Hour, Applied: v.Applied}}
	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, m := range list {
		n, ok := v.Node(m.ID)
		if m.ID == r.cfg.Node || !ok || !nodeRunning(n) {
			continue
		}

		progress := old[m.ID]
		if progress == nil {
			progress = &memberProgress{}
		}
		r.progress[m.ID] = progress

		wg.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, reportTimeout+r.cfg.PeerDelay)
			defer cancel()

			report, err := r.peers.Report(ctx, m.ID)
			now := time.Now()
			if err != nil {
				progress.healthySince = time.Time{}
				return
			}

			_, isUnreachable := unreachable[m.ID]
			progress.update(report, isUnreachable, v.Applied, now)

			mu.Lock()
			defer mu.Unlock()
			out[m.ID] = memberHealth{Healthy: !progress.healthySince.IsZero(), For: now.Sub(progress.healthySince),
				Applied: progress.applied}
		})
	}
	wg.Wait()

	return out
}
