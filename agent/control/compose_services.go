package control

import (
	"time"

	"orch/fsm"
)

// Under Compose, a container is neither moved nor replaced while it runs, so applications keep state
// in it.

// marksOf returns the marks of a revision. One that has none may still come from a Compose file, through
// an earlier release or 'orchctl get'. That is recognized by what the conversion always sets.
func marksOf(r fsm.Revision) fsm.SpecMarks {
	if r.Marks.Compose {
		return r.Marks
	}
	s := r.Spec
	compose := s.Project != "" && s.ReadOnly != nil && (s.Init != nil || s.DefaultsLevel == 0)
	guessed := compose && time.Duration(s.Health.Silence) == guessedCheckDelay
	return fsm.SpecMarks{Compose: compose, GuessedCheck: guessed}
}

// guessedCheckDelay is how long a container may fail a guessed check before it is replaced. It is the
// health.silence of converted checks, which a check in x-orch does not inherit.
const guessedCheckDelay = 5 * time.Minute

// failsGuessedCheck reports whether a container that was healthy refuses connections on a port that
// is checked although its Compose file does not ask for that. Programs close their port for a
// while when they reload.
func failsGuessedCheck(row fsm.Container, sv fsm.Service, o probeState) bool {
	s := sv.SpecOf(row)
	if !o.WasHealthy || o.TimedOut || !marksOf(sv.RevisionOf(row)).GuessedCheck {
		return false
	}
	return (s.HealthType() == fsm.HealthTCP && s.Health.Failures == 1) || o.Code == fsm.CauseFallback
}

// hasClosedPort reports whether a row is out of rotation because of planClosedPort.
func hasClosedPort(row fsm.Container) bool { return row.Cause().Code == fsm.CauseClosedPort }

// planClosedPort takes a container that fails a guessed check out of rotation, and replaces it after
// guessedCheckDelay. It gets no stand-in, which would serve without its state.
func (rp *repairPlanner) planClosedPort(row fsm.Container, reason string) {
	switch {
	case !row.Status && rp.now-row.Since >= guessedCheckDelay.Milliseconds():
		rp.restart(row, fsm.CauseOther, "no connection accepted for "+fsm.FormatDuration(guessedCheckDelay)+": "+reason)
	case row.Status || !hasClosedPort(row):
		rp.markUnhealthy(row, fsm.CauseClosedPort, "stopped accepting connections: "+reason)
	}
}
