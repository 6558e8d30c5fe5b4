package control

import (
	"fmt"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

// regressionLimit is how long a new version may exceed the default error limit.
const regressionLimit = time.Minute

// errorVerdict is what the default error limit means for an update.
type errorVerdict struct {
	regression fsm.Regression
	// limit is how long the regression may last, and left how much of that remains (ms).
	limit time.Duration
	left  int64
}

// judgeErrors returns the zero verdict for an update that has no serious regression.
func judgeErrors(v *fsm.State, sv fsm.Service, now int64) errorVerdict {
	if !v.HasRegression(sv) {
		return errorVerdict{}
	}

	r := sv.Newest().Regression
	limit := regressionLimit
	if r.IsClear() && r.MayBeWarmUp() { // a few errors must not hold up a quiet service for that long
		limit = max(limit, time.Duration(sv.Spec.Health.StartTimeout))
	}
	return errorVerdict{regression: r, limit: limit, left: r.Since + limit.Milliseconds() - now}
}

// holds reports whether the update must neither replace a container nor finish. That begins before the regression is
// clear, because only an old container can make it so.
func (e errorVerdict) holds() bool { return e.left > 0 || e.fails() }

// fails reports whether the update is rolled back.
func (e errorVerdict) fails() bool {
	return e.left <= 0 && e.regression.IsClear() && e.regression.IsSerious()
}

// failureReason returns why the update is rolled back, or "".
func (e errorVerdict) failureReason() string {
	if !e.fails() {
		return ""
	}

	what, advice := "failed its requests", ""
	if e.regression.MayBeWarmUp() {
		what = "responded with 502 or 503"
		advice = "; raise health.start_timeout for a slow start, or set rollout.max_errors: 100% for a maintenance page"
	}
	return fmt.Sprintf("the new version %s for %s: %s%s", what, appspec.FormatDuration(e.limit),
		e.regression.Responses.Summary(), advice)
}

// explainHold returns p, the progress of an update, with the reason why it is held. It gives shares, because a log
// would get a line for each new count.
func (e errorVerdict) explainHold(v *fsm.State, sv fsm.Service, p Pending) Pending {
	share := func(c fsm.ResponseCounts) int64 { return 100 * c.Failures / max(1, c.Requests) }
	shares := fmt.Sprintf("the new version fails %d%% of its requests, and the old one %d%%",
		share(e.regression.Responses.New), share(e.regression.Responses.Old))

	target, canRollBack := rollbackTarget(v, sv)
	if e.regression.IsClear() && canRollBack {
		return pendingRollback(sv, target, "unless it recovers, because "+shares, max(0, e.left))
	}

	p.Reason += "; " + shares + "; waiting for more requests"
	p.DueMS = max(0, e.left)
	return p
}
