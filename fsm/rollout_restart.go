package fsm

import (
	"slices"
	"time"

	"orch/fsm/appspec"
)

// isProvenRestart reports whether r only restarts a version that the service has rolled out.
func (s *State) isProvenRestart(sv Service, r Revision) bool {
	last := sv.Newest()
	if s.AtLevel() < SafeDefaultsLevel || r.Restart == "" || !sv.BuildWasGood(last.Build) {
		return false
	}
	return appspec.SameSpec(last.Spec, r.Spec) && sameImage(last, r)
}

// SteadyFor returns how long a container of the newest revision must stay healthy.
func (sv Service) SteadyFor() time.Duration {
	if sv.Spec.Rollout.Steady == 0 && sv.Newest().ProvenRestart {
		return appspec.ProvenSteady
	}
	return sv.Spec.SteadyFor()
}

// SteadyIn returns how much longer (ms) a row must stay healthy to prove the build that is being rolled out.
func (sv Service) SteadyIn(row Container, now int64) int64 {
	newest := sv.Newest()
	isOnTrial := newest.Outcome == Rolling && row.Build == newest.Build && !sv.BuildWasGood(row.Build)
	if !isOnTrial || !row.IsHealthy() {
		return 0
	}
	return max(0, row.Since+sv.SteadyFor().Milliseconds()-now)
}

// IsRestarting reports whether a restart of a proven version is under way.
func (sv Service) IsRestarting() bool {
	newest := sv.Newest()
	return newest.ProvenRestart && newest.Outcome == Rolling && !sv.Stopped && !sv.Removing
}

// AllowsDependents reports whether the restart of a service has a new container that serves. The stand-ins of its
// dependents may then start, so that all wait for rollout.steady together.
func (s *State) AllowsDependents(sv Service) bool {
	return sv.IsRestarting() && slices.ContainsFunc(s.rows(sv.Name), func(row Container) bool {
		isNew := row.Build == sv.Newest().Build
		return isNew && s.InRotation(row) && row.IsHealthy() && sv.PassesRolloutCheck(row)
	})
}

// RestartsBefore returns the dependencies whose restart is under way, and came before the restart of sv.
// The order in time keeps the services of a dependency cycle from waiting for each other.
func (s *State) RestartsBefore(sv Service) (dependencies []Service) {
	newest := sv.Newest()
	if newest.Restart == "" || newest.Outcome != Rolling {
		return nil
	}

	names := sortedKeys(sv.Spec.DependsOn)
	for i := 0; i < len(names); i++ {
		other, _ := s.Service(names[i])
		if other.IsRestarting() && other.Newest().At < newest.At {
			dependencies = append(dependencies, other)
		}

		// The restart of a project skips such a service, so its dependencies count instead.
		if other.Spec.RunOnce || other.Stopped || other.Completed() {
			isNew := func(name string) bool { return !slices.Contains(names, name) }
			names = append(names, filter(sortedKeys(other.Spec.DependsOn), isNew)...)
		}
	}
	return dependencies
}

// overlapsRestart reports whether the restart of sv may begin although that of a dependency has not ended.
func (s *State) overlapsRestart(sv Service, dependency string) bool {
	return slices.ContainsFunc(s.RestartsBefore(sv), func(other Service) bool {
		return other.Name == dependency && s.AllowsDependents(other)
	})
}
