package control

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"time"

	"orch/agent/control/health"
	"orch/agent/control/probe"
	"orch/fsm"
)

// The checks of a revision that are not in force yet; see fsm.CheckTrial.
const (
	newHealthCheck    Check = "new health"
	newReadinessCheck Check = "new ready"
)

const (
	// trialPasses is how often in a row a new health check has to pass, so that a timeout that is only
	// sometimes enough does not take effect by chance.
	trialPasses = 3
	// trialLimit replaces a longer rollout.healthy_within, which allows for a container's start.
	trialLimit = 30 * time.Second
)

// trialChecks yields the new checks that the leader has to run. They include those of unhealthy rows,
// because the earlier check may be the wrong one.
func trialChecks(v *fsm.State) iter.Seq[rowCheck] {
	return func(yield func(rowCheck) bool) {
		for sv := range v.AwakeServices {
			newest := sv.Newest()
			if newest.Trial == nil {
				continue
			}
			for _, row := range runningRowsOfNewestBuild(v, sv) {
				if newest.AwaitsHealthTrial(row) && !yield(rowCheck{sv, row, newHealthCheck}) {
					return
				}
				if newest.AwaitsReadyTrial() && row.Status && !yield(rowCheck{sv, row, newReadinessCheck}) {
					return
				}
			}
		}
	}
}

// runningRowsOfNewestBuild leaves out the rows on nodes that are down.
func runningRowsOfNewestBuild(v *fsm.State, sv fsm.Service) (rows []fsm.Container) {
	for _, row := range v.Rows(sv.Name) {
		n, _ := v.Node(row.Node)
		if row.Build == sv.Newest().Build && row.Desired == fsm.Running && row.Observed == fsm.Running && !isDown(n.Status) {
			rows = append(rows, row)
		}
	}
	return rows
}

// runHealthTrial runs the new health check and rollout.check of a row once.
func (c *Control) runHealthTrial(ctx context.Context, v *fsm.State, row fsm.Container, sv fsm.Service) error {
	passed := row
	row.PassedChecksOf, passed.PassedChecksOf = 0, sv.RevisionOf(row).Trial.HealthChangedBy

	s := sv.SpecOf(passed)
	if row.Node != c.cfg.Node && (checksOnOwner(s) || s.Rollout.Check != nil) {
		longest := c.probeTimeout(s) + c.probeTimeout(sv.SpecOf(row)) + maxCheckTimeout
		ctx, cancel := context.WithTimeout(ctx, longest+commandMargin)
		defer cancel()
		return c.cfg.CheckFrom(ctx, row, newHealthCheck)
	}

	err := ignoreMissingProgram(c.checkHealth(ctx, v, passed, sv))
	// Some failures are tolerated, but only as long as the check has never passed.
	unhealthy, failed := errors.AsType[*probe.Unhealthy](err)
	if failed && (unhealthy.DefaultPathMissing || health.HasOptionalCommand(s)) {
		if failedBefore, _ := isCheckFailure(ignoreMissingProgram(c.checkHealth(ctx, v, row, sv))); failedBefore {
			err = nil
		}
	}
	if err != nil || !s.Rollout.Check.IsNewComparedTo(sv.SpecOf(row).Rollout.Check) {
		return err
	}

	return c.runCheck(ctx, v, row, s, rolloutCheck)
}

// planTrials records the results of new checks. Only the first failure of a healthy row is recorded.
func planTrials(v *fsm.State, seen map[checkKey]checkState) (plan []Action) {
	for t := range trialChecks(v) {
		result := seen[checkKeyOf(t.row, t.check)]
		report := fsm.ReportTrial{Row: t.row.Row(), Revision: t.service.Newest().Number, Readiness: t.check == newReadinessCheck}
		switch {
		case result.passes >= trialPasses, result.passed && report.Readiness:
			plan = append(plan, Action{report, "the new check has passed"})
		case (result.failed || result.timeouts > 0) && t.row.IsHealthy() && t.row.TrialFailure == "":
			report.Failure = result.reason
			plan = append(plan, Action{report, report.Failure})
		}
	}
	return limitActions(plan)
}

// checksPassed reports whether the checks of the newest revision have been seen to work on the rows.
func checksPassed(sv fsm.Service, rows []fsm.Container) bool {
	newest := sv.Newest()
	return !newest.AwaitsReadyTrial() && !slices.ContainsFunc(rows, newest.AwaitsHealthTrial) &&
		(sv.BuildWasGood(newest.Build) || slices.ContainsFunc(rows, sv.IsReady))
}

// checkFailure says why a check fails the newest revision, unless it passes by the deadline (ms).
type checkFailure struct {
	reason   string
	deadline int64
}

// firstCheckFailure returns the failure of a new check that has the earliest deadline, if there is one.
func (s replicaSet) firstCheckFailure(v *fsm.State) (first checkFailure, found bool) {
	sv, newest := s.service, s.service.Newest()
	healthy := slices.DeleteFunc(runningRowsOfNewestBuild(v, sv), func(row fsm.Container) bool { return !row.IsHealthy() })

	var failures []checkFailure
	for _, row := range healthy {
		if newest.AwaitsHealthTrial(row) && row.TrialFailure != "" {
			check := "its new health check"
			if sv.Spec.Rollout.Check.IsNewComparedTo(newest.Trial.RolloutCheck) {
				check += " and rollout.check"
			}
			failures = append(failures, newCheckFailure(v, sv, row, check, row.TrialFailure))
		}
	}
	if failure, ok := s.readinessFailure(v, healthy); ok {
		failures = append(failures, failure)
	}

	for _, f := range failures {
		if !found || f.deadline < first.deadline {
			first, found = f, true
		}
	}

	return first, found
}

// readinessFailure returns a failure if the newest revision has a new readiness check that all its
// healthy rows fail. While an update can go on, the primary may still be among the outdated rows.
func (s replicaSet) readinessFailure(v *fsm.State, healthy []fsm.Container) (last checkFailure, found bool) {
	sv, newest := s.service, s.service.Newest()
	good, ok := sv.LastGood()
	isUpdate := ok && !sv.BuildWasGood(newest.Build)
	updateChangesCheck := isUpdate && sv.Spec.HasNewReadiness(good.Spec)
	hasNewCheck := newest.AwaitsReadyTrial() || updateChangesCheck

	hasRowsToReplace := len(s.outdated)+s.renewing > 0
	canProceed := s.starting > 0 || (hasRowsToReplace && s.readinessObstacle() == "")
	updateGoesOn := isUpdate && canProceed
	if !hasNewCheck || updateGoesOn {
		return last, false
	}

	for _, row := range healthy {
		cause := row.UnreadyReason
		if newest.AwaitsReadyTrial() {
			cause = row.TrialFailure
		}
		if cause == "" {
			return last, false
		}

		if f := newCheckFailure(v, sv, row, "the new readiness check, nor did any other container", cause); f.deadline > last.deadline {
			last = f
		}
	}

	return last, len(healthy) > 0
}

func newCheckFailure(v *fsm.State, sv fsm.Service, row fsm.Container, check, cause string) checkFailure {
	newest, limit := sv.Newest(), time.Duration(sv.Spec.Rollout.HealthyWithin)
	mayBeWarmingUp := row.Since > newest.At && revisionHasChecks(newest)
	if newest.Trial != nil && !mayBeWarmingUp {
		limit = min(limit, trialLimit)
	}
	what := fmt.Sprintf("%s/%d on %s did not pass %s: ", row.Service, row.Number, row.Node, check)
	return checkFailure{what + v.ShortenReason(cause, len(what)), max(row.Since, newest.At) + limit.Milliseconds()}
}
