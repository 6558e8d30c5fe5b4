package runner

import (
	"context"
	"time"

	"orch/fsm"
)

// engineDownReportDelay is how long the engine may be unavailable before that is reported to the
// leader. An engine that is being restarted or upgraded is back by then.
const engineDownReportDelay = 5 * time.Second

// reportEngineDown tells the leader which rows cannot start because the engine is unavailable, so
// that it can move them to another node. Rows that have started may still be healthy, and are left
// to the leader's health checks.
func (r *Runner) reportEngineDown(ctx context.Context) {
	reason, since := r.Impaired()
	if reason == "" || time.Since(since) < engineDownReportDelay {
		return
	}

	v := r.views.View()
	for _, row := range v.RowsOn(r.cfg.Node) {
		if row.Desired != fsm.Running || !beforeRunning(row.Observed) || row.PortTaken ||
			row.Cause().Code == fsm.CauseNoEngine {
			continue
		}

		ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
		_, err := r.proposer.Propose(ctx, fsm.Observe{
			Node: row.Node, Service: row.Service, Number: row.Number, Generation: row.Generation, Created: row.Created,
			Phase: row.Observed, Code: fsm.CauseNoEngine,
			Reason: fsm.ReasonNoEngine + v.ShortenReason(reason, len(fsm.ReasonNoEngine)+leaderReasonReserve),
		})

		cancel()
		if err != nil {
			return // retried with the next attempt to reach the engine
		}
	}
}
