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

// isRestarting reports whether a restart of a proven version is under way.
func (sv Service) isRestarting() bool {
	newest := sv.Newest()
	return newest.ProvenRestart && newest.Outcome == Rolling && !sv.Stopped && !sv.Removing
}

// AllowsDependents reports whether the restart of a service has a new container that serves. The stand-ins of its
// dependents may then start, so that all wait for rollout.steady together.
func (s *State) AllowsDependents(sv Service) bool {
	return sv.isRestarting() && slices.ContainsFunc(s.rows(sv.Name), func(row Container) bool {
		isNew := row.Build == sv.Newest().Build
		return isNew && s.InRotation(row) && row.IsHealthy() && sv.PassesRolloutCheck(row)
	})
}

// DependencyRestart is a restart of a service that another depends on.
type DependencyRestart struct {
	Service  Service
	Revision Revision
}

// RestartsBefore returns the restarts of dependencies that were under way when the restart of sv began. They may have
// ended since. The order in time keeps the services of a dependency cycle from waiting for each other.
func (s *State) RestartsBefore(sv Service) (restarts []DependencyRestart) {
	newest := sv.Newest()
	if newest.Restart == "" || newest.Outcome != Rolling {
		return nil
	}

	names := sortedKeys(sv.Spec.DependsOn)
	for i := 0; i < len(names); i++ {
		other, _ := s.Service(names[i])
		if restart, ok := other.restartAt(newest.At); ok {
			restarts = append(restarts, DependencyRestart{other, restart})
		}

		// The restart of a project skips such a service, so its dependencies count instead.
		if other.Spec.RunOnce || other.Stopped || other.Completed() {
			isNew := func(name string) bool { return !slices.Contains(names, name) }
			names = append(names, filter(sortedKeys(other.Spec.DependsOn), isNew)...)
		}
	}
	return restarts
}

// restartAt returns the restart of a proven version that was under way at a time (ms), if the service should still run.
func (sv Service) restartAt(at int64) (Revision, bool) {
	i := slices.IndexFunc(sv.Revisions, func(r Revision) bool {
		return r.ProvenRestart && r.At < at && (r.Outcome == Rolling || r.Ended >= at)
	})
	if i < 0 || sv.Stopped || sv.Removing {
		return Revision{}, false
	}
	return sv.Revisions[i], true
}

// overlapsRestart reports whether the restart of sv may begin although that of a dependency has not ended.
func (s *State) overlapsRestart(sv Service, dependency string) bool {
	return slices.ContainsFunc(s.RestartsBefore(sv), func(r DependencyRestart) bool {
		return r.Service.Name == dependency && r.Revision.Outcome == Rolling && s.AllowsDependents(r.Service)
	})
}

// restartsToFinish returns the dependencies whose restart must end before that of sv begins. Such a restart cuts
// connections, and a stand-in that exits for that reason would stay down.
func (s *State) restartsToFinish(sv Service) (names []string) {
	if !sv.Spec.LimitsRestarts() {
		return nil
	}
	for _, r := range s.RestartsBefore(sv) {
		if r.Revision.Outcome == Rolling {
			names = append(names, r.Service.Name)
		}
	}
	return names
}
