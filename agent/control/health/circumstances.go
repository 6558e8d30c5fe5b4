package health

import (
	"cmp"
	"slices"
	"time"

	"orch/fsm"
)

// circumstance is a condition of the table. It has the name that the manual uses.
type circumstance string

const (
	always             circumstance = ""
	anotherPasses      circumstance = "another container passes"
	restartWasTried    circumstance = "a restart has not helped"
	isWorker           circumstance = "it is a worker"
	standInPossible    circumstance = "a stand-in is possible"
	dependencyDown     circumstance = "a dependency is down"
	anotherResponds    circumstance = "another container responds"
	ownerCannotRestart circumstance = "its node is silent or drains"
)

func (s subject) holds(c circumstance) bool {
	switch c {
	case anotherPasses:
		others := s.compareReplicas()
		return others == onePasses || (others == undecided && !s.row.Status)
	case restartWasTried:
		return !s.row.WasHealthy || s.service.UnhealthyRestartAt >= s.row.UnhealthySince
	case isWorker:
		return s.service.IsWorker()
	case standInPossible:
		return s.leader.MayHaveStandIn(s.service)
	case dependencyDown:
		_, allUp := s.dependenciesUpSince()
		return !allUp
	case anotherResponds: // an unresponsive row does not return to the rotation
		return !s.row.Status || s.hasResponsiveRow() || s.failingRowServesBetter()
	case ownerCannotRestart:
		doubt := s.history.Doubt
		return (doubt.NeedsOpinion && doubt.Owner == OwnerUnreachable) || s.leader.IsLeaving(s.service, s.row)
	}
	return c == always
}

// comparison says how the other containers of a service do while one fails.
type comparison int

const (
	nonePasses comparison = iota
	// undecided means that the results are not from the same time, as when a database has just left or returned.
	undecided
	onePasses
)

func (s subject) compareReplicas() comparison {
	if s.history.Verdict == Unknown {
		return undecided
	}
	failingSince := cmp.Or(s.row.UnhealthySince, s.history.StreakSince)

	result := nonePasses
	for _, other := range s.view.Rows(s.service.Name) {
		if other.Number == s.row.Number || !s.canTakeOver(other) {
			continue
		}

		h := s.leader.History(other)
		if h.Verdict == Pass && h.CheckedAt > failingSince && s.history.CheckedAt > h.StreakSince {
			return onePasses
		}
		if h.Verdict == Pass || h.Verdict == Unknown {
			result = undecided
		}
	}
	return result
}

// canTakeOver reports whether another row can be trusted with the requests. A standby becomes ready only when
// the others are gone, so readiness is not awaited for ever.
func (s subject) canTakeOver(other fsm.Container) bool {
	isStandby := milliseconds(s.now-other.Since) >= time.Duration(s.service.Spec.Rollout.HealthyWithin)
	return other.PassesCheck() && IsSteady(s.service, other, s.now) && (s.service.IsReady(other) || isStandby)
}

// dependenciesUpSince returns since when (ms) all services that the row may need have been up.
func (s subject) dependenciesUpSince() (since int64, allUp bool) {
	for _, other := range s.view.PossibleDependencies(s.service) {
		_, declared := s.service.Spec.DependsOn[other.Name]
		if !declared && other.Spec.Public() && s.view.FailsTogether(other.Name) { // more likely a caller than the cause
			continue
		}

		upSince, up := s.view.UpSince(other)
		if !up {
			return 0, false
		}
		since = max(since, upSince)
	}
	return since, true
}

// hasResponsiveRow reports whether the service has a healthy row that is not about to become unresponsive.
func (s subject) hasResponsiveRow() bool {
	responsive, known := s.responsive[s.service.Name]
	if known {
		return responsive
	}

	responsive = slices.ContainsFunc(s.view.Rows(s.service.Name), func(row fsm.Container) bool {
		other := s.subject(s.service, row)
		timesOut := other.history.Verdict == Timeout && !other.history.Doubt.Held && other.isFailureConfirmed()
		return row.Health() == fsm.RowHealthy && row.Desired == fsm.Running && !timesOut
	})
	s.responsive[s.service.Name] = responsive
	return responsive
}

// failingRowServesBetter reports whether the row is known to answer nothing, while one that fails its check does.
func (s subject) failingRowServesBetter() bool {
	if s.history.Serving != ServesNothing {
		return false
	}
	return slices.ContainsFunc(s.view.Rotation(s.service.Name), func(other fsm.Container) bool {
		return HasFailedCheck(other) && s.leader.History(other).Responded()
	})
}

// mayRestartNow reports whether the row may be restarted while no container passes. Rows take turns, and the last
// one that answers stays for as long as a fresh one does not.
func (s subject) mayRestartNow() bool {
	if s.restarting[s.service.Name] {
		return false
	}

	anotherServes, anotherStarts := false, false
	for _, other := range s.view.Rows(s.service.Name) {
		if other.Number == s.row.Number || nodeIsDown(s.view, other) {
			continue
		}

		serves := s.view.InRotation(other) && other.Health() != fsm.RowUnresponsive
		if serves && HasFailedCheck(other) && other.UnhealthySince < s.row.UnhealthySince {
			return false
		}
		anotherServes = anotherServes || serves
		anotherStarts = anotherStarts || other.Desired == fsm.Running
	}

	// An exit code comes from the command, and not from the server.
	answers := s.history.Serving != ServesNothing || !s.spec().ChecksByCommand()
	return anotherServes || !anotherStarts || !answers
}
