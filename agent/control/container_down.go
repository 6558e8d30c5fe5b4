package control

import (
	"fmt"
	"slices"

	"orch/fsm"
	"orch/fsm/appspec"
)

// A container that stays down has no row; see fsm.Service.DownContainers. It counts as one of the replicas, so that
// no other takes its place.

// haltsUpdate reports whether a container of a new build stays down while those of other builds still run. They are
// left alone, also if the update cannot be rolled back.
func haltsUpdate(sv fsm.Service, rows []fsm.Container) bool {
	newest := sv.Newest().Build
	return sv.HasDownContainer() && !sv.BuildWasGood(newest) &&
		slices.ContainsFunc(rows, func(row fsm.Container) bool { return row.Build != newest })
}

// preferRunningRows gives the places of the containers that stay down to rows that would otherwise be surplus.
func (s *replicaSet) preferRunningRows(rows []fsm.Container) {
	sv := s.service
	hasFixedNumbers := sv.Spec.HasScope(appspec.ScopeReplica) && !s.halted
	if !sv.HasDownContainer() || hasFixedNumbers {
		return
	}

	running := 0
	for _, row := range rows {
		if !row.StandIn && (s.halted || row.Build == sv.Newest().Build) {
			running++
		}
	}

	places := min(s.finished, max(0, running-s.wanted))
	s.wanted += places
	s.finished -= places
}

// downFailure is rolloutFailure for a service with a container that stays down.
func downFailure(v *fsm.State, sv fsm.Service) string {
	f := sv.DownContainers(sv.Newest().Build)[0]
	what := fmt.Sprintf("%s/%d on %s has exited, and is not restarted: ", sv.Name, f.Number, f.Node)
	return withRowReason(v, what, fsm.Container{Reason: f.Reason})
}

// isOnRerun reports whether the newest revision has just started a row that may stay down. It must stay up for
// rollout.steady even if its build was good, because that build may be the one that has failed before.
func isOnRerun(sv fsm.Service, row fsm.Container, now int64) bool {
	newest := sv.Newest()
	isStartedAgain := sv.BuildWasGood(row.Build) && newest.From == 0 && row.Began >= newest.At
	return sv.Spec.LimitsRestarts() && isStartedAgain && now-row.Since < sv.Spec.SteadyFor().Milliseconds()
}
