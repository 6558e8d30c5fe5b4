package health

import (
	"slices"

	"orch/fsm"
	"orch/fsm/appspec"
)

// MayFailOpen reports whether a row can become RowFailingCheck. An unproven version must pass its checks, and a
// replica is fenced by its kill.
func MayFailOpen(v *fsm.State, sv fsm.Service, row fsm.Container) bool {
	isReplica := sv.SpecOf(row).HasScope(appspec.ScopeReplica)
	return v.AtLevel() >= fsm.ResilienceLevel && sv.BuildWasGood(row.Build) && !isReplica
}

// HasFailedCheck reports whether a row is RowFailingCheck, or was so and has not passed since.
func HasFailedCheck(row fsm.Container) bool { return row.UnhealthySince != 0 }

// HasFailingRow reports whether a service has a row that has failed its check, or is restarting for that.
func HasFailingRow(v *fsm.State, sv fsm.Service) bool {
	return slices.ContainsFunc(v.Rows(sv.Name), func(row fsm.Container) bool {
		return HasFailedCheck(row) || row.Recovering
	})
}

// NeedsStandIn reports whether a row has failed its check for long enough to try a fresh container beside it.
func NeedsStandIn(row fsm.Container, now int64) bool {
	return HasFailedCheck(row) && milliseconds(now-row.UnhealthySince) >= standInAfter
}

// IsSteady reports whether a row is healthy and either its build is known to be good or the row
// passes rollout.check and has been up for long enough to show that.
func IsSteady(sv fsm.Service, row fsm.Container, now int64) bool {
	if !row.IsHealthy() {
		return false
	}
	if sv.BuildWasGood(row.Build) {
		return true
	}
	return sv.PassesRolloutCheck(row) && milliseconds(now-row.Since) >= sv.SteadyFor()
}

func nodeIsDown(v *fsm.State, row fsm.Container) bool {
	n, _ := v.Node(row.Node)
	return n.Status == fsm.NodeDead || n.Status == fsm.NodeLeft
}
