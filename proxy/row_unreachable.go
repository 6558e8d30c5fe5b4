package proxy

import (
	"context"
	"errors"
	"sync/atomic"
	"time"
)

// A row that only this node cannot reach stays in the table, and every dial to it makes a client wait. So the
// node skips it, like a failing row. But the container may work, so none of this enters its history: it is never
// reported as failing, and its build is not blamed.

// maxDialTrialInterval is shorter than maxTrialInterval, because such a trial only delays its request.
const maxDialTrialInterval = 30 * time.Second

// reachability follows the failed dials of a row since this node last reached it.
type reachability struct {
	// failures counts the dials that fail during one ejection as one, so that a short outage skips nothing.
	failures  atomic.Int32
	trials    atomic.Int32
	nextTrial atomic.Int64 // in Unix nanoseconds
}

// isPathFailure reports whether err means that nothing came back from the container. A refusal is an answer.
func isPathFailure(err error) bool {
	return errors.Is(err, errDialTimeout) || isNetworkUnreachable(err)
}

// isUnreachable reports whether the row stays ejected until a trial reaches it.
func (u *upstream) isUnreachable() bool { return u.reach.failures.Load() >= failuresToSkip }

// noteUnreached is called when a path failure has begun an ejection of u.
func (rs *requestState) noteUnreached(u *upstream) {
	if len(rs.service.rows) < 2 {
		return
	}

	u.reach.trials.Store(0)
	u.reach.nextTrial.Store(time.Now().Add(minTrialInterval).UnixNano())
	if u.reach.failures.Add(1) == failuresToSkip {
		rs.proxy.cfg.Logger.Warn("container skipped", "service", u.service, "number", u.Number,
			"reason", "this node cannot connect to it")
	}
}

// forgetFailedDials is called when u has been reached, or has returned to rotation.
func (p *Proxy) forgetFailedDials(u *upstream) {
	if u.reach.failures.Load() == 0 { // a row that is well writes nothing
		return
	}

	if u.reach.failures.Swap(0) >= failuresToSkip {
		p.cfg.Logger.Info("container no longer skipped", "service", u.service, "number", u.Number,
			"reason", "it is reachable again")
	}
}

// claimPastUnreachable deals with a new turn whose row is unreachable. It returns nil to leave the choice to pick.
func (rs *requestState) claimPastUnreachable(ctx context.Context, u *upstream) *upstream {
	if len(rs.tried) > 0 {
		return nil
	}
	if u.reach.takeTrial() && u.claimDespite(stateEjected|stateSkipped, rs.maxInFlight()) {
		return u
	}

	rs.service.balancer.passedFailing.Add(1)
	return rs.claimPeer(ctx, u, maxLateRequests(rs.service.peers[u.Build]))
}

// takeTrial returns true to one caller when a trial is due.
func (r *reachability) takeTrial() bool {
	now, due := time.Now(), r.nextTrial.Load()
	if now.UnixNano() < due {
		return false
	}

	interval := min(time.Duration(r.trials.Load()+2)*minTrialInterval, maxDialTrialInterval)
	if !r.nextTrial.CompareAndSwap(due, now.Add(interval).UnixNano()) {
		return false
	}

	r.trials.Add(1)
	return true
}
