package remotecheck

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"orch/agent/lib/backoff"
	"orch/fsm"
	"orch/proxy"
)

const (
	failingReportInterval = time.Second
	// failingReportTimeout bounds one pass. The next pass proposes what is left.
	failingReportTimeout = 3 * time.Second
)

// FailingReporter marks the rows that fail this node's requests, and removes its marks from the rows that no
// longer do. It remembers nothing, so it also removes the marks from before a restart.
type FailingReporter struct {
	Self        string
	View        func() *fsm.State
	FailingRows func() []proxy.FailingRow
	Propose     func(context.Context, fsm.Command) (any, error)
	Logger      *slog.Logger
}

// Run reports until ctx is done.
func (r FailingReporter) Run(ctx context.Context) error {
	for backoff.Sleep(ctx, failingReportInterval) {
		r.report(ctx)
	}
	return nil
}

func (r FailingReporter) report(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, failingReportTimeout)
	defer cancel()

	for _, c := range planFailingReports(r.View(), r.Self, r.FailingRows()) {
		if _, err := r.Propose(ctx, c); err != nil {
			r.Logger.Debug("failed to report on a failing container",
				"service", c.Row.Service, "number", c.Row.Number, "reason", err)
			return
		}
	}
}

// planFailingReports returns the commands that make the marks of node self agree with its proxy.
func planFailingReports(v *fsm.State, self string, failing []proxy.FailingRow) (plan []fsm.ReportFailing) {
	for _, row := range v.Containers {
		key := proxy.FailingRow{Service: row.Service, Number: row.Number, Generation: row.Generation}
		fails := slices.Contains(failing, key)

		hasBegun := fails && v.MayMarkFailing(row, self)
		hasEnded := !fails && row.IsFailing() && row.FailingOn == self
		if hasBegun || hasEnded {
			plan = append(plan, fsm.ReportFailing{Row: row.Row(), Node: self, Failing: fails})
		}
	}
	return plan
}
