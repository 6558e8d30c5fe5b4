package control

import (
	"time"

	"orch/agent/control/health"
	"orch/fsm"
	"orch/fsm/appspec"
)

// Under Compose, a container is neither moved nor replaced while it runs, so applications keep state
// in it.

// marksOf returns the marks of a revision. One that has none may still come from a Compose file, through
// an earlier release or 'orchctl get'. That is recognized by what the conversion always sets.
func marksOf(r fsm.Revision) appspec.SpecMarks {
	if r.Marks.Compose {
		return r.Marks
	}
	s := r.Spec
	compose := s.Project != "" && s.ReadOnly != nil && (s.Init != nil || s.DefaultsLevel == 0)
	// Converted checks have this health.silence, which a check in x-orch does not inherit.
	guessed := compose && time.Duration(s.Health.Silence) == health.ClosedPortLimit
	return appspec.SpecMarks{Compose: compose, GuessedCheck: guessed}
}
