package control

import (
	"context"
	"sync"
	"time"

	"orch/fsm"
)

// memberHealth is whether a member of Raft can acknowledge what the leader writes: gossip
// takes it for alive, its API answers, its disk takes writes, the leader's heartbeats
// reach it by its own word and by the leader's, and what it has applied moves with the leader's. Its zero value is "not
// known yet", which counts as not.
type memberHealth struct {
	Fit     bool
	For     time.Duration // without a break, as far as this term has looked
	Applied uint64
}

// assumeAllHealthy is fit: what would be done if it were so.
func assumeAllHealthy(list []Voter) map[string]memberHealth {
	out := map[string]memberHealth{}
	for _, m := range list {
		out[m.ID] = memberHealth{Fit: true, For: time.Hour}
	}
	return out
}

// memberProgress is what this term has seen of a member's fitness.
type memberProgress struct {
	targetIndex  uint64    // index that it is to reach next
	targetSetAt  time.Time // since when it is to
	applied      uint64
	healthySince time.Time // since when it has been fit; zero while it is not
}

// update takes a member's report; leader is what the leader had applied before it asked.
func (f *memberProgress) update(r Report, unreachable bool, leader uint64, now time.Time) {
	f.applied = r.Applied
	if f.targetIndex == 0 {
		f.targetIndex, f.targetSetAt = leader, now
	}
	reached := r.Applied >= f.targetIndex
	switch {
	case r.Fenced || r.NoLeader || unreachable:
		f.healthySince = time.Time{}
	case reached && f.healthySince.IsZero():
		f.healthySince = now
	case !reached && now.Sub(f.targetSetAt) >= lagLimit:
		f.healthySince = time.Time{}
	}
	if reached {
		f.targetIndex, f.targetSetAt = leader, now
	}
}

// checkMembers asks the members how they are, all at once. The leader itself is fit: a
// fence would have ended its term.
func (r *nodeReconciler) checkMembers(ctx context.Context, v *fsm.State, list []Voter) map[string]memberHealth {
	unreachable, old := r.voters.Silent(), r.progress
	r.progress = map[string]*memberProgress{}
	out := map[string]memberHealth{r.cfg.Node: {Fit: true, For: time.Hour, Applied: v.Applied}}
	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, m := range list {
		n, ok := v.Node(m.ID)
		if m.ID == r.cfg.Node || !ok || n.Status != fsm.NodeAlive && n.Status != fsm.NodeDraining {
			continue
		}
		f := old[m.ID]
		if f == nil {
			f = &memberProgress{}
		}
		r.progress[m.ID] = f
		wg.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, reportTimeout)
			defer cancel()
			report, err := r.peers.Report(ctx, m.ID)
			now := time.Now()
			if err != nil {
				f.healthySince = time.Time{}
				return
			}
			_, isUnreachable := unreachable[m.ID]
			f.update(report, isUnreachable, v.Applied, now)
			mu.Lock()
			defer mu.Unlock()
			out[m.ID] = memberHealth{Fit: !f.healthySince.IsZero(), For: now.Sub(f.healthySince), Applied: f.applied}
		})
	}
	wg.Wait()
	return out
}
