package control

import (
	"slices"
	"time"

	"orch/fsm"
)

// The restarts of a project's services overlap, so that their stand-ins become steady together. The containers that
// stay are still replaced in the order of depends_on.

// awaitedRestart returns a dependency whose containers must be replaced before those of sv, or "".
func awaitedRestart(v *fsm.State, sv fsm.Service) string {
	for _, dependency := range v.RestartsBefore(sv) {
		isPending := func(row fsm.Container) bool {
			return row.Build != dependency.Newest().Build || row.Desired != fsm.Running || !row.IsHealthy()
		}
		if slices.ContainsFunc(splitRows(v, dependency).kept, isPending) {
			return dependency.Name
		}
	}
	return ""
}

// restartObstacle describes awaitedRestart, or returns "".
func restartObstacle(v *fsm.State, sv fsm.Service) string {
	if dependency := awaitedRestart(v, sv); dependency != "" {
		return "waiting for the restart of " + dependency
	}
	return ""
}

// timeUntilSteady returns how long it takes until the next row has become steady, or limit if that is sooner.
// No command marks that moment.
func timeUntilSteady(v *fsm.State, now int64, limit time.Duration) time.Duration {
	for i := range v.Services {
		sv := &v.Services[i]
		if sv.Newest().Outcome != fsm.Rolling {
			continue
		}
		for _, row := range v.Rows(sv.Name) {
			if left := sv.SteadyIn(row, now); left > 0 {
				limit = min(limit, time.Duration(left)*time.Millisecond)
			}
		}
	}
	return limit
}
