package worker

import (
	"context"
	"strings"
	"time"

	"orch/fsm"
)

// engineDownReportDelay is how long an engine may not answer until the leader hears of it: one that is
// restarted, or upgraded, is back by then.
const engineDownReportDelay = 5 * time.Second

// reportEngineDown tells the leader which rows have not begun, for the engine does not answer: another
// node may have them. What has begun may run well, and is the leader's to judge.
func (w *Worker) reportEngineDown(ctx context.Context) {
	reason, since := w.Impaired()
	if reason == "" || time.Since(since) < engineDownReportDelay {
		return
	}
	for _, row := range w.views.View().RowsOn(w.cfg.Node) {
		if row.Desired != fsm.Running || !beforeRunning(row.Observed) || row.PortTaken || strings.HasPrefix(row.Reason, fsm.NoEngine) {
			continue
		}
		ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
		_, err := w.proposer.Propose(ctx, fsm.Observe{
			Node: row.Node, Service: row.Service, Number: row.Number, Generation: row.Generation, Created: row.Created,
			Phase: row.Observed, Reason: fsm.NoEngine + fsm.Brief(reason, len(fsm.NoEngine)+leaderReasonReserve),
		})
		cancel()
		if err != nil {
			return // the next try of the engine is one of this too
		}
	}
}
