package remotecheck

import (
	"context"
	"log/slog"
	"time"

	"orch/agent/lib/backoff"
	"orch/fsm"
)

const (
	listeningInterval = time.Second
	// A look at the sockets can cost milliseconds, so a container that has run for listeningStartPeriod gets one only
	// in every listeningSlowdown passes.
	listeningStartPeriod = 10 * time.Minute
	listeningSlowdown    = 15
	// listeningTimeout bounds the look at one container, with its report.
	listeningTimeout = 3 * time.Second
)

// ListeningReporter finds out which of this node's containers belong to workers. It looks at their sockets until
// their service has been seen to listen, and never connects.
type ListeningReporter struct {
	Self string
	View func() *fsm.State
	// Listens looks at the container of a row. known is false if its sockets cannot be seen.
	Listens func(context.Context, fsm.Container) (listens, known bool)
	Propose func(context.Context, fsm.Command) (any, error)
	Logger  *slog.Logger
}

// Run reports until ctx is done.
func (r ListeningReporter) Run(ctx context.Context) error {
	for pass := 0; backoff.Sleep(ctx, listeningInterval); pass++ {
		v := r.View()
		if v.AtLevel() < fsm.ExplicitSettingsLevel {
			continue
		}

		for _, row := range v.RowsOn(r.Self) {
			if sv, _ := v.Service(row.Service); isLookDue(sv, row, v.Stamp, pass) {
				r.report(ctx, sv, row)
			}
		}
	}
	return nil
}

func isLookDue(sv fsm.Service, row fsm.Container, now int64, pass int) bool {
	isUndecided := sv.Listening == fsm.ListeningNever || (sv.Listening == "" && sv.Spec.MayBeWorker())
	if !isUndecided || row.Observed != fsm.Running {
		return false
	}

	isStarting := now-row.Since < listeningStartPeriod.Milliseconds()
	return sv.Listening == "" || isStarting || pass%listeningSlowdown == 0
}

func (r ListeningReporter) report(ctx context.Context, sv fsm.Service, row fsm.Container) {
	ctx, cancel := context.WithTimeout(ctx, listeningTimeout)
	defer cancel()

	listens, known := r.Listens(ctx, row)
	seen := fsm.ListeningNever
	if listens {
		seen = fsm.ListeningSeen
	}
	if !known || seen == sv.Listening {
		return
	}

	c := fsm.ReportListening{Node: r.Self, Service: row.Service, Number: row.Number, Created: row.Created,
		Listening: seen}
	if _, err := r.Propose(ctx, c); err != nil {
		r.Logger.Debug("failed to report the sockets of a container", "service", row.Service, "reason", err)
	}
}
