package control

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"orch/fsm"
)

// A container that fails its health check but still answers is stopped only if another does better, or after
// a wait. Most checks ask a database, and a restart does not bring that back.

const (
	// aloneLimit is how long a container may fail while another passes.
	aloneLimit = 5 * time.Second
	// standInAfter is how long containers fail before a stand-in shows whether a fresh one works.
	standInAfter = 10 * time.Second
	// noStandInLimit is how long they fail before a restart has to show that instead.
	noStandInLimit = 30 * time.Second
	// sharedFailureInterval is the time between restarts while no container passes.
	sharedFailureInterval = 5 * time.Minute
	// warmUpTime is how long a container that starts during a shared failure fails before it serves all the same.
	warmUpTime = 5 * time.Second
	// recoveryTime is how long an unhealthy container must pass to be healthy again.
	recoveryTime = 3 * time.Second
)

// healsGently reports whether the rules of this file apply to a row. A version on trial must pass its checks,
// and a replica is fenced by its kill.
func healsGently(v *fsm.State, sv fsm.Service, row fsm.Container) bool {
	isReplica := sv.SpecOf(row).HasScope(fsm.ScopeReplica)
	return v.AtLevel() >= fsm.ResilienceLevel && sv.BuildWasGood(row.Build) && !isReplica
}

// hasUnhealthyRow reports whether a service has a row that is marked as unhealthy, or is restarting for that.
func hasUnhealthyRow(v *fsm.State, sv fsm.Service) bool {
	return slices.ContainsFunc(v.Rows(sv.Name), func(row fsm.Container) bool {
		return row.IsUnhealthy() || row.Recovering
	})
}

// failsButAnswers reports whether a row's last check failed without the container having crashed or hung.
func failsButAnswers(v *fsm.State, sv fsm.Service, row fsm.Container, o probeState) bool {
	inBackoff := row.RetryAt > row.Since
	if inBackoff || !healsGently(v, sv, row) {
		return false
	}
	if !o.TimedOut {
		return o.Responded && o.Code != causeCrash
	}

	if sv.SpecOf(row).Protocol == fsm.TCP { // the kernel accepts connections for a hung process too
		return false
	}
	if o.Serving == servingUnknown {
		return row.IsUnhealthy() && row.Silent == 0
	}
	return o.Serving == servesSomething
}

// isUnhealthy reports whether a row is left to planUnhealthy.
func (rp *repairPlanner) isUnhealthy(row fsm.Container, sv fsm.Service, o probeState) bool {
	if !failsButAnswers(rp.v, sv, row, o) {
		return false
	}
	if o.WasHealthy {
		return row.IsUnhealthy() || failureConfirmed(row, sv, o, rp.now)
	}

	// A new container joins a shared failure, or each restart would leave one fewer for the pages that work.
	if !hasUnhealthyRow(rp.v, sv) || rp.compareReplicas(row, sv, o) != nonePasses {
		return false
	}
	if o.Serving == servesSomething && o.streakLength() >= warmUpTime {
		return true
	}

	hasWaited := o.streakLength() >= noStandInLimit || failureConfirmed(row, sv, o, rp.now)
	listens := o.Serving == servesSomething || o.Serving == servesErrors
	return hasWaited && listens && len(rp.v.Rotation(sv.Name)) == 0
}

// replicaResult says how the other containers of a service do while one fails.
type replicaResult int

const (
	nonePasses replicaResult = iota
	// anotherMayPass means that the results are not from the same time, as when a database has just left or returned.
	anotherMayPass
	anotherPasses
)

func (rp *repairPlanner) compareReplicas(row fsm.Container, sv fsm.Service, failing probeState) replicaResult {
	failingSince := cmp.Or(row.UnhealthySince, failing.StreakSince)

	result := nonePasses
	for _, other := range rp.v.Rows(row.Service) {
		if other.Number == row.Number || !rp.canTakeOver(sv, other) {
			continue
		}

		o := rp.probes[rowKeyOf(other)]
		passes := o.Healthy && !o.Excused
		if passes && o.CheckedAt > failingSince && failing.CheckedAt > o.StreakSince {
			return anotherPasses
		}
		if passes || !o.Probed {
			result = anotherMayPass
		}
	}
	return result
}

// canTakeOver reports whether a row can be trusted with the requests of others. A standby becomes ready only
// when they are gone, so readiness is not awaited for ever.
func (rp *repairPlanner) canTakeOver(sv fsm.Service, row fsm.Container) bool {
	isStandby := rp.now-row.Since >= time.Duration(sv.Spec.Rollout.HealthyWithin).Milliseconds()
	return row.PassesCheck() && isSteady(sv, row, rp.now) && (sv.IsReady(row) || isStandby)
}

// hasRecovered reports whether a row that passes its check counts as healthy. If one success removed the
// mark, a container in which only some workers are broken would never be restarted.
func hasRecovered(row fsm.Container, o probeState) bool {
	return !row.IsUnhealthy() || row.Silent != 0 || o.Excused || o.streakLength() >= recoveryTime
}

// planUnhealthy keeps a row in rotation unless another passes, and restarts it when its time is up.
func (rp *repairPlanner) planUnhealthy(row fsm.Container, sv fsm.Service, o probeState) {
	others := rp.compareReplicas(row, sv, o)
	inRotation := others == nonePasses || (others == anotherMayPass && row.Status)
	if !row.IsUnhealthy() || row.Status != inRotation || row.Silent != 0 {
		rp.add(fsm.MarkUnhealthy{Row: row.Row(), InRotation: inRotation, Reason: o.Reason}, o.Reason)
		return
	}

	due := unhealthyRestartTime(rp.v, sv, row)
	if o.TimedOut || o.Code == causeCurlTimeout { // it may be busy with a long request
		due = max(due, row.UnhealthySince+sv.SpecOf(row).SilentFor().Milliseconds())
	}
	if o.CheckedAt < due || (inRotation && !rp.maySpare(row, sv, o)) {
		return
	}

	lasted := (time.Duration(rp.now-row.UnhealthySince) * time.Millisecond).Round(time.Second)
	reason := fmt.Sprintf("unhealthy for %s: %s", fsm.FormatDuration(lasted), o.Reason)
	rp.restarting[sv.Name] = true
	rp.add(fsm.RestartUnhealthy{Row: row.Row(), Deadline: rp.now + splitRows(rp.v, sv).drainTime(), Reason: reason},
		reason)
}

// servesOnLostNode reports whether a row of a shared failure stays although its orchd is dead. That may be
// the cause of its failure, which its stand-in shows by passing.
func (rp *repairPlanner) servesOnLostNode(row fsm.Container, sv fsm.Service, o probeState) bool {
	if !row.Status || !row.IsUnhealthy() || !failsButAnswers(rp.v, sv, row, o) {
		return false
	}
	return o.Responded && rp.compareReplicas(row, sv, o) != anotherPasses && mayHaveStandIn(rp.v, sv)
}

// maySpare reports whether a row may be restarted while no container passes. Rows take turns, and the last
// one that answers stays for as long as a fresh one does not.
func (rp *repairPlanner) maySpare(row fsm.Container, sv fsm.Service, o probeState) bool {
	if rp.restarting[sv.Name] {
		return false
	}

	anotherServes, anotherStarts := false, false
	for _, other := range rp.v.Rows(sv.Name) {
		if n, _ := rp.v.Node(other.Node); other.Number == row.Number || isDown(n.Status) {
			continue
		}

		serves := rp.v.InRotation(other) && other.Silent == 0
		if serves && other.IsUnhealthy() && other.UnhealthySince < row.UnhealthySince {
			return false
		}
		anotherServes = anotherServes || serves
		anotherStarts = anotherStarts || other.Desired == fsm.Running
	}

	// An exit code comes from the command, and not from the server.
	answers := o.Serving != servesNothing || !sv.SpecOf(row).ChecksByCommand()
	return anotherServes || !anotherStarts || !answers
}

// unhealthyRestartTime returns when (ms) a row that is marked as unhealthy is due to be restarted.
func unhealthyRestartTime(v *fsm.State, sv fsm.Service, row fsm.Container) int64 {
	due := row.Since + (aloneLimit + restartDelay(row.Failures, 0)).Milliseconds()
	if row.Status {
		due = sharedFailureRestartTime(v, sv, row)
	}

	if !row.WasHealthy { // it may only be slow to start
		due = max(due, row.UnhealthySince+startTimeout(sv, row).Milliseconds())
	}
	return due
}

func sharedFailureRestartTime(v *fsm.State, sv fsm.Service, row fsm.Container) int64 {
	latest := max(row.UnhealthySince, sv.UnhealthyRestartAt) + sharedFailureInterval.Milliseconds()
	restartWasTried := !row.WasHealthy || sv.UnhealthyRestartAt >= row.UnhealthySince
	if restartWasTried || mayHaveStandIn(v, sv) {
		return latest
	}

	// The wait starts again when a dependency returns, because the container has to notice that.
	from := row.UnhealthySince
	for _, other := range v.PossibleDependencies(sv) {
		_, declared := sv.Spec.DependsOn[other.Name]
		if !declared && other.Spec.Public() && v.FailsTogether(other.Name) { // more likely a caller than the cause
			continue
		}

		since, up := v.UpSince(other)
		if !up {
			return latest
		}
		from = max(from, since)
	}
	return min(latest, from+noStandInLimit.Milliseconds())
}

// mayHaveStandIn reports whether a service has a stand-in, or could get one.
func mayHaveStandIn(v *fsm.State, sv fsm.Service) bool {
	if v.StopsFirst(sv.Spec) {
		return false
	}

	s := splitRows(v, sv)
	return len(s.extra) > 0 || standInObstacle(newScheduler(v), s) == ""
}

// needsStandIn reports whether a row has been unhealthy for long enough to try a fresh container beside it.
func needsStandIn(row fsm.Container, now int64) bool {
	return row.IsUnhealthy() && now-row.UnhealthySince >= standInAfter.Milliseconds()
}

// upcomingUnhealthy describes when a row that is marked as unhealthy will be restarted at the earliest.
func upcomingUnhealthy(v *fsm.State, sv fsm.Service, row fsm.Container, now int64) Pending {
	reason := row.Reason + "; unless it passes its health check by then"
	if row.Status {
		reason = row.Reason + "; no container passes, so it serves on, and only one is restarted at a time"
	}

	left := unhealthyRestartTime(v, sv, row) - now
	if left < 0 { // it is the last that answers, or its checks time out
		left = noDueTime
	}
	return pendingRow("restart", row, "", reason, left)
}
