package control

import (
	"slices"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

// The restarts of a project's services overlap, so that their stand-ins become steady together. The containers that
// stay are still replaced in the order of depends_on.

// awaitedRestarts returns the restarts of dependencies for which sv keeps its containers that serve.
func awaitedRestarts(v *fsm.State, sv fsm.Service, now int64) []fsm.DependencyRestart {
	return slices.DeleteFunc(v.RestartsBefore(sv), func(r fsm.DependencyRestart) bool {
		_, optional := sv.Spec.DependencyOn(r.Service.Name)
		return (optional && r.Revision.Outcome != fsm.Rolling) || releasesDependents(v, r, now)
	})
}

// releasesDependents reports whether a restart has replaced all containers. After a restart that has not succeeded, it
// reports whether the service works again.
func releasesDependents(v *fsm.State, restart fsm.DependencyRestart, now int64) bool {
	sv := restart.Service
	if restart.Revision.Outcome == fsm.Good || sv.Completed() {
		return true
	}
	if restart.Revision.Outcome != fsm.Rolling {
		return slices.ContainsFunc(v.Rows(sv.Name), func(row fsm.Container) bool {
			return row.Desired == fsm.Running && row.IsHealthy() && now-row.Since >= appspec.ProvenSteady.Milliseconds()
		})
	}

	s := splitRows(v, sv)
	if s.stopFirst { // no stand-in has shown that its containers stay healthy
		return false
	}
	return !slices.ContainsFunc(s.kept, func(row fsm.Container) bool {
		return row.Build != restart.Revision.Build || row.Desired != fsm.Running || !row.IsHealthy()
	})
}

// restartObstacle describes the first of awaitedRestarts, or returns "".
func restartObstacle(v *fsm.State, sv fsm.Service, now int64) string {
	restarts := awaitedRestarts(v, sv, now)
	if len(restarts) == 0 {
		return ""
	}
	if restarts[0].Revision.Outcome != fsm.Rolling {
		return "waiting for a healthy container of " + restarts[0].Service.Name
	}
	return "waiting for the restart of " + restarts[0].Service.Name
}

// isCrashExcused reports whether the restart of a dependency may be why a row is down, because such a restart cuts
// connections. That is so until a container has failed that was started after the restart had ended.
func isCrashExcused(v *fsm.State, sv fsm.Service, row fsm.Container) bool {
	return slices.ContainsFunc(v.RestartsBefore(sv), func(r fsm.DependencyRestart) bool {
		failedAfterwards := row.Restarts.At > r.Revision.Ended && row.Health() == fsm.RowBackingOff
		return r.Revision.Outcome == fsm.Rolling || !failedAfterwards
	})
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
