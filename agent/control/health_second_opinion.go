package control

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"orch/agent/control/health"
	"orch/fsm"
)

// A check also fails if the leader cannot reach a container that works. So the row's own node is asked.

// secondOpinion asks the owning node to probe a row. The leader probes its own rows again itself.
func (h *healthChecker) secondOpinion(ctx context.Context, v *fsm.State, row fsm.Container,
	sv fsm.Service) health.Opinion {
	var err error
	if row.Node == h.cfg.Node {
		err = ignoreMissingDefaultPath(h.checkHealth(ctx, v, row, sv))
	} else {
		err = h.probeFromOwner(ctx, row, sv)
	}
	switch {
	case ignoreMissingProgram(err) == nil:
		return health.OwnerDisagrees
	case errors.Is(err, errProbeUnavailable):
		return health.OwnerUnreachable
	}
	return health.OwnerAgrees
}

// ConnectCheck makes a node connect to a row once. Unlike the other checks, it may run on any node.
const ConnectCheck Check = "connect"

// awaitsOpinion reports whether the next step for a row depends on a second opinion that has not been asked for.
func (h *healthChecker) awaitsOpinion(v *fsm.State, sv fsm.Service, w *rowWatch) bool {
	doubt := w.history.Doubt
	if !doubt.NeedsOpinion || doubt.Held || doubt.Owner != health.OwnerNotAsked {
		return false
	}

	histories := map[rowKey]health.History{rowKeyOf(w.row): w.history}
	return newRepairPlanner(v, histories, h.cfg.Now()).policy.NeedsOpinion(sv, w.row)
}

func (h *healthChecker) recordOpinion(w *rowWatch, opinion health.Opinion) {
	w.history.Doubt.Owner = opinion

	// A row with data can wait for a dead node for days, and that node is asked after every check.
	if owner, _ := h.views.View().Node(w.row.Node); owner.Status == fsm.NodeDead {
		return
	}
	h.cfg.Logger.Info("received second opinion on failed health check", "service", w.row.Service, "number", w.row.Number,
		"owner", w.row.Node, "agrees", opinion == health.OwnerAgrees, "answered", opinion != health.OwnerUnreachable,
		"reason", w.history.Reason)
}

// holdFailure delays the reaction to a check without a response, until the others of its round have ended.
func (w *rowWatch) holdFailure(now time.Time) {
	w.resultRound = w.round
	w.heldUntil = now
	if !w.history.Responded() {
		w.heldUntil = now.Add(failureHold)
	}
}

// releaseHeldFailures ends the holds that have expired. If most previously healthy rows fail in a
// round, each failure needs a second opinion.
func releaseHeldFailures(watches map[rowKey]*rowWatch, now time.Time) {
	var results []*rowWatch // previously healthy rows, latest result first
	var failed []int        // failed[n] counts the failures in results[:n]
	for _, w := range watches {
		if !w.history.Doubt.Held || now.Before(w.heldUntil) {
			continue
		}

		if results == nil {
			results, failed = newestResults(watches)
		}

		finished, _ := slices.BinarySearchFunc(results, w.resultRound, func(o *rowWatch, round uint64) int {
			if o.resultRound >= round {
				return -1
			}
			return 1
		})

		w.history.Doubt.Held = false
		w.history.Doubt.MassFailure = w.history.WasHealthy && finished >= minMassFailure && failed[finished]*2 > finished
		w.history.Doubt.NeedsOpinion = w.history.Doubt.NeedsOpinion || w.history.Doubt.MassFailure
	}
}

// newestResults returns the watches of previously healthy rows, ordered by the round of their
// latest result. failed[n] is the number of failures among the first n.
func newestResults(watches map[rowKey]*rowWatch) (results []*rowWatch, failed []int) {
	results, failed = []*rowWatch{}, []int{0}
	for _, w := range watches {
		if w.history.WasHealthy && w.history.Verdict != health.Unknown {
			results = append(results, w)
		}
	}
	slices.SortFunc(results, func(a, b *rowWatch) int { return cmp.Compare(b.resultRound, a.resultRound) })
	for n, w := range results {
		failed = append(failed, failed[n])
		if !w.history.Passes() {
			failed[n+1]++
		}
	}
	return results, failed
}
