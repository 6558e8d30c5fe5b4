package control

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"orch/fsm"
)

// nodeReconciler is the loop that keeps the node list and the Raft configuration in sync with the
// nodes that are alive.
type nodeReconciler struct {
	*leaderTerm
	absentSince map[string]time.Time       // since when each node has been unknown to gossip
	progress    map[string]*memberProgress // by Raft member, while a membership change is due
	failing     map[string]bool            // failed membership changes, by description
}

// nodeObservation is what one pass knows about a node.
type nodeObservation struct {
	Gossip string        // alive, suspect, dead, left or absent
	For    time.Duration // time in that gossip status; for absent, only this term counts
	// APIResponds is checked only if gossip disagrees with the state.
	APIResponds bool
}

func newNodeReconciler(t *leaderTerm) *nodeReconciler {
	return &nodeReconciler{leaderTerm: t, absentSince: map[string]time.Time{}, failing: map[string]bool{}}
}

func (r *nodeReconciler) run(ctx context.Context) error {
	return r.runPasses(ctx, r.members.Changed, r.pass)
}

func (r *nodeReconciler) pass(ctx context.Context) (time.Duration, error) {
	v := r.views.View()
	if err := r.proposeAll(ctx, planNodes(v, r.cfg.Node, r.observeNodes(ctx, v))); err != nil {
		return 0, err
	}
	changed, err := r.changeMembership(ctx)
	switch {
	case changed:
		return fastProbeInterval, err // another change may be due
	case len(r.progress) > 0:
		return catchUpInterval, err // a change is waiting for members to become healthy
	}
	return r.cfg.Interval, err
}

// observeNodes reads the gossip status of every node, and contacts those for which it differs from
// the state.
func (r *nodeReconciler) observeNodes(ctx context.Context, v *fsm.State) map[string]nodeObservation {
	now := time.Now()
	members := map[string]Member{}
	for _, m := range r.members.Members() {
		members[m.ID] = m
		delete(r.absentSince, m.ID)
	}

	var mu sync.Mutex
	var wg sync.WaitGroup
	out := make(map[string]nodeObservation, len(v.Nodes))
	for _, n := range v.Nodes {
		m, known := members[n.ID]
		switch {
		case n.ID == r.cfg.Node:
			m, known = Member{Status: "alive", Since: now}, true
		case known:
		case r.absentSince[n.ID].IsZero():
			r.absentSince[n.ID] = now
			fallthrough
		default:
			m = Member{Status: "absent", Since: r.absentSince[n.ID]}
		}

		s := nodeObservation{Gossip: m.Status, For: now.Sub(m.Since), APIResponds: n.ID == r.cfg.Node}
		if s.APIResponds || n.Status == fsm.NodeLeft || !s.needsConfirmation(n.Status) {
			mu.Lock()
			out[n.ID] = s
			mu.Unlock()
			continue
		}

		wg.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, reportTimeout+r.cfg.PeerDelay)
			defer cancel()
			_, err := r.peers.Report(ctx, n.ID)
			s.APIResponds = err == nil

			mu.Lock()
			defer mu.Unlock()
			out[n.ID] = s
		})
	}
	wg.Wait()

	return out
}

// needsConfirmation reports whether gossip disagrees with a node's recorded status in a way that a
// request to the node must confirm.
func (o nodeObservation) needsConfirmation(status fsm.NodeStatus) bool {
	switch o.Gossip {
	case "alive":
		return status == fsm.NodeDead
	case "suspect":
		return false
	}
	return status != fsm.NodeDead
}

// changeMembership makes at most one change to the Raft configuration. A change that fails is
// logged once and retried after the others.
func (r *nodeReconciler) changeMembership(ctx context.Context) (changed bool, err error) {
	v := r.views.View()
	list, err := r.voters.Voters()
	if err != nil {
		r.recordFailure(ctx, "read Raft configuration", err)
		return false, nil
	}

	if !r.changeDue(v, list) { // query members only when a change is due
		r.progress, r.failing = nil, map[string]bool{}
		return false, nil
	}

	plan := planVoters(v, list, r.checkMembers(ctx, v, list), r.cfg)
	slices.SortStableFunc(plan, func(a, b membershipChange) int { return compareBool(r.failing[a.describe()], r.failing[b.describe()]) })

	for _, c := range plan {
		err := r.applyChange(ctx, v, c)
		if err == nil {
			delete(r.failing, c.describe())
			r.cfg.Logger.Info("changed Raft membership", "change", string(c.kind), "member", c.node, "reason", c.reason)
			return true, nil
		}
		r.recordFailure(ctx, c.describe(), err)
	}

	return false, nil
}

// changeDue reports whether there would be a change to make if every member were healthy.
func (r *nodeReconciler) changeDue(v *fsm.State, list []Voter) bool {
	return len(planVoters(v, list, assumeAllHealthy(list), r.cfg)) > 0
}

func (r *nodeReconciler) applyChange(ctx context.Context, v *fsm.State, c membershipChange) error {
	ctx, cancel := context.WithTimeout(ctx, transferTimeout)
	defer cancel()

	switch c.kind {
	case addNonvoter:
		return r.voters.AddNonvoter(ctx, c.node, c.addr)
	case addVoter:
		return r.voters.AddVoter(ctx, c.node, c.addr)
	case removeMember:
		return r.voters.Remove(ctx, c.node)
	case transferLeadership:
		return r.voters.Transfer(ctx, c.node)
	}

	n, _ := v.Node(c.node)
	done, err := r.propose(ctx, Action{fsm.SetNodeStatus{ID: n.ID, Seen: n.Index, Status: fsm.NodeLeft, Reason: c.reason}, c.reason})
	if err == nil && !done {
		err = errUncommitted
	}

	return err
}

var errUncommitted = errors.New("not committed")

func (r *nodeReconciler) recordFailure(ctx context.Context, what string, err error) {
	if !r.failing[what] && ctx.Err() == nil {
		r.cfg.Logger.Warn("failed to change Raft membership, retrying", "change", what, "reason", err)
	}
	r.failing[what] = true
}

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
