package health

import (
	"fmt"

	"orch/fsm"
	"orch/fsm/appspec"
)

// Verdict is what the result of a check means.
type Verdict string

// The verdicts.
const (
	Unknown Verdict = "" // the result says nothing about the container
	Pass    Verdict = "pass"
	// Excused counts as Pass for the container itself, but does not show that it does better than another.
	Excused Verdict = "excused"
	Failed  Verdict = "failed" // the container has responded that something is wrong, often its database
	Crash   Verdict = "crash"  // it has responded that it has crashed
	Timeout Verdict = "timeout"
	Refused Verdict = "refused"
	// ClosedPort is Refused by a check that the Compose file does not ask for.
	ClosedPort Verdict = "closed port"
)

// Check is one health check of a row, and what else the leader knew when it ended.
type Check struct {
	View    *fsm.State
	Service fsm.Service
	Row     fsm.Container

	Result       Result
	Began, Ended int64 // ms

	IsLocal   bool // the row runs on the leader
	IsGuessed bool // its Compose file has no check
	// AddressMayBeReused is true while the row's address may still be that of another container.
	AddressMayBeReused bool
	// Unreachable says why the declared port of a new container does not answer, or is nil.
	Unreachable error
	// AwaitedPort is a port that has callers, and on which a new container does not listen yet, or 0.
	AwaitedPort int
	// LastServed is when (ms) the container last served a request, as far as that is known.
	LastServed int64
	// IsStuck is true if the check fails even with much more time, while other pages respond at once.
	IsStuck bool
}

// Record classifies a check, and adds it to the history unless the verdict is Unknown. builds belongs to the
// row's service.
func (h *History) Record(c Check, builds *PassedBuilds) Verdict {
	if c.Result.Code == CauseMissingProgram {
		c.Result.Outcome = Succeeded
	}
	if isInconclusive(c, *h) {
		return Unknown
	}

	if c.hasOptionalCommand() && c.hasNoWayBack() {
		builds.optionalCommand = 0 // an earlier build's pass could only have its containers restarted for ever
	}

	c.Result = h.allowMissingDefaultPath(c, builds)
	excuse := findExcuse(c, *h, *builds)
	h.rememberExcuse(c, excuse, builds)
	h.noteUnpassed(c, excuse, *builds)

	verdict, result := classify(c, *h, excuse)
	h.add(c, verdict, result)
	return verdict
}

// classify returns the verdict on a conclusive check, and the result that explains it.
func classify(c Check, h History, excuse excuse) (Verdict, Result) {
	r := c.Result
	fails := r.Outcome != Succeeded && excuse == noExcuse

	switch {
	case fails && r.Outcome == TimedOut:
		return Timeout, r
	case fails && r.Outcome == NoConnection && h.WasHealthy && c.failsGuess():
		return ClosedPort, r
	case fails && r.Outcome == NoConnection:
		return Refused, r
	case fails && r.Code == CauseCrash && !h.lacksDefaultPath: // other applications give 500 without their database
		return Crash, r
	case fails:
		return Failed, r
	case c.Unreachable != nil:
		return Refused, Result{Code: CauseUnreachable, Reason: c.Unreachable.Error()}
	case c.AwaitedPort != 0:
		reason := fmt.Sprintf("it does not listen on port %d, which has had callers", c.AwaitedPort)
		return Refused, Result{Code: fsm.CauseAwaitedPort, Reason: reason}
	case excuse != noExcuse, c.nodeIsDown(): // on a dead node, only its port may have been tried
		return Excused, Result{}
	}
	return Pass, Result{}
}

// failsGuess reports whether the result comes from the connection check that orch has guessed.
func (c Check) failsGuess() bool {
	s := c.spec()
	isConnectionCheck := s.HealthType() == appspec.HealthTCP && s.Health.Failures == 1
	return c.IsGuessed && (isConnectionCheck || c.Result.Code == fsm.CauseFallback)
}

func (c Check) spec() appspec.Spec { return c.Service.SpecOf(c.Row) }

func (c Check) nodeIsDown() bool { return nodeIsDown(c.View, c.Row) }
