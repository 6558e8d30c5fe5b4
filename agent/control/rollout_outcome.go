package control

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"orch/agent/control/health"
	"orch/fsm"
	"orch/fsm/appspec"
)

// crashLoopRestarts is the number of restarts of briefly healthy rows that marks their build as
// bad. The third restart of one row already waits 2 s.
const crashLoopRestarts = 3

// crashLoopLimit is how long a new container may keep exiting before its first successful health
// check, for example while it waits for a database.
const crashLoopLimit = 2 * time.Minute

// planRollout marks each service's newest revision as good once it is rolled out. If one of its
// containers does not become healthy in time, or it fails too many requests, it rolls back to the
// last good revision.
func planRollout(v *fsm.State, now int64) []Action {
	var plan []Action
	moves := optionalMoves{portOwners: v.PortOwners()}
	for _, sv := range v.Services {
		newest := sv.Newest()
		if sv.Removing || newest.Number == 0 || newest.Outcome == fsm.Good {
			continue
		}

		s := replicaSetOf(v, sv, moves, now)
		failedRequests := cmp.Or(responseFailure(sv, now), judgeErrors(v, sv, now).failureReason())
		if failedRequests == "" && s.rolloutSucceeded(v, now) {
			code, reason := s.successReason()
			plan = append(plan, Action{fsm.EndRollout{Service: sv.Name, Revision: newest.Number,
				Outcome: fsm.Good, Reason: reason, Code: code}, reason})
			continue
		}

		reason, bad := rolloutFailure(v, sv, now)
		if !bad && failedRequests != "" {
			reason, bad = failedRequests, true
		}
		if f, ok := s.firstCheckFailure(v); !bad && ok && now >= f.deadline {
			reason, bad = f.reason, true
		}
		if s.pull.failed && !sv.BuildWasGood(newest.Build) && len(v.Rows(sv.Name)) > 0 {
			reason, bad = s.pull.waitReason, true
		}
		if t := sv.Task; sv.NeedsBeforeTask() && t.Build == newest.TaskID() && t.Failed() {
			reason, bad = taskWaitReason(v, sv), true
		}
		if failure := failedMigration(v, sv, now); failure != "" {
			reason, bad = failure, true
		}
		lacksImage := newest.From != 0 && len(v.Rows(sv.Name)) > 0 && isImageUnobtainable(v, newest, now)
		if lacksImage {
			reason, bad = "no node or registry can supply image "+newest.Spec.Image, true
		}

		if !bad || newest.Outcome != fsm.Rolling {
			continue
		}

		target, ok := rollbackTarget(v, sv)
		if ok && v.CheckRollbackImage(sv, target) != nil {
			reason, ok = fmt.Sprintf("the image of revision %d is gone; %s", target.Number, reason), false
		}

		// A rollback that cannot start is taken back, so that the service can still scale and move.
		isTakenBack := lacksImage && len(oneCopyOf(v, target)) > 0
		if ok && (newest.From == 0 || isTakenBack) {
			reason = withKeptProtections(v, sv, target, reason)
			plan = append(plan, Action{fsm.RollBack{Service: sv.Name, Left: newest.Number, To: target.Number,
				Failed: true, By: "orchd", Reason: reason}, reason})
			continue
		}

		plan = append(plan, Action{fsm.EndRollout{Service: sv.Name, Revision: newest.Number, Outcome: fsm.Failed,
			Reason: reason, Code: fsm.CauseOther}, reason})
	}

	return limitActions(plan)
}

// withKeptProtections adds to the reason of an automatic rollback what it does not undo, because it has no plan that
// would say so. A Compose file becomes private without that key, by giving up port 80.
func withKeptProtections(v *fsm.State, sv fsm.Service, target fsm.Revision, reason string) string {
	keys := target.Spec.MissingProtections(sv.Spec)
	if len(keys) == 0 || v.AtLevel() < fsm.SafeDefaultsLevel {
		return reason
	}

	kept := "; the rollback keeps " + strings.Join(keys, " and ")
	if slices.Contains(keys, "private") {
		kept += ", so the earlier hosts and ports stay closed until an apply opens them"
	}
	return v.ShortenReason(reason, len(kept)) + kept
}

// standInObstacle returns why no stand-in can be placed, which keeps rows from being replaced. It
// returns "" if one can be placed or already exists.
func standInObstacle(p *scheduler, s replicaSet) string {
	if s.stopFirst {
		return ""
	}
	for _, row := range s.kept {
		if row.StandIn {
			return ""
		}
	}
	if _, ok := p.pickStandInNode(s.service.Name); !ok {
		return noNodeReason(p.view, s.service.Spec)
	}
	if p.lowestFreePort(firstPort) == 0 {
		return noPortReason()
	}
	return ""
}

// rolloutSucceeded reports whether the newest revision has run to completion or is rolled out.
func (s replicaSet) rolloutSucceeded(v *fsm.State, now int64) bool {
	if s.awaitsTask || s.service.HasDownContainer() {
		return false
	}
	if s.service.Completed() {
		return true
	}
	mayBeRolledBack := awaitsResponse(s.service, now) || judgeErrors(v, s.service, now).holds()
	return !s.service.Spec.RunOnce && !mayBeRolledBack && s.rolledOut(v, now)
}

// rolledOut reports whether the service has the wanted number of rows, all on the newest build and
// all healthy by its checks. They must also be steady, unless a stand-in has shown that for them.
func (s replicaSet) rolledOut(v *fsm.State, now int64) bool {
	sv, trusted := s.service, trustsStandIn(v, s.service, now)
	for _, row := range s.kept {
		vouchedFor := trusted && sv.PassesRolloutCheck(row) && sv.IsReady(row)
		passed := (vouchedFor || health.IsSteady(sv, row, now)) && !isOnRerun(sv, row, now)
		if row.Build != sv.Newest().Build || row.Desired != fsm.Running || !passed {
			return false
		}
	}
	return s.wanted > 0 && len(s.kept) == s.wanted && checksPassed(sv, s.kept)
}

// trustsStandIn reports whether a steady stand-in spares the other rows of an update the wait for
// rollout.steady. A draining one does not count, because it is no longer checked.
func trustsStandIn(v *fsm.State, sv fsm.Service, now int64) bool {
	newest, steady := sv.Newest(), false
	if newest.Outcome != fsm.Rolling || needsSecondWait(sv.Spec) {
		return false
	}
	for _, row := range v.Rows(sv.Name) {
		if row.Build != newest.Build {
			continue
		}
		if row.Failures > 0 || row.Restarts.Count > 0 {
			return false
		}
		isRunningStandIn := row.StandIn && row.Desired == fsm.Running
		steady = steady || (isRunningStandIn && health.IsSteady(sv, row, now))
	}
	return steady
}

// needsSecondWait reports whether each updated row must be steady itself: its health says little,
// the user has asked for caution, or it has data of its own.
func needsSecondWait(s appspec.Spec) bool {
	check := s.HealthType()
	// Only the nodes know whether the image has a HEALTHCHECK, or the program of an optional command.
	if check == appspec.HealthImage || health.HasOptionalCommand(s) {
		check = cmp.Or(s.Health.Fallback, appspec.HealthNone)
	}
	return check == appspec.HealthNone || s.Rollout.Steady != 0 || s.Rollout.LimitsErrors() ||
		s.HasScope(appspec.ScopeReplica)
}

// rollbackTarget returns the revision to roll back to: the newest good one, or else one that was
// superseded before it could be marked good and is still serving. A service that runs once has
// none, and a container of a good build that stays down is not the fault of its revision.
func rollbackTarget(v *fsm.State, sv fsm.Service) (fsm.Revision, bool) {
	if sv.Spec.RunOnce || (sv.HasDownContainer() && sv.BuildWasGood(sv.Newest().Build)) {
		return fsm.Revision{}, false
	}
	if r, ok := sv.LastGood(); ok {
		return r, !hasEnded(sv, r)
	}
	for _, r := range slices.Backward(sv.Revisions) {
		if r.Outcome != fsm.Replaced || r.Spec.RunOnce || r.Build == sv.Newest().Build {
			continue
		}
		if slices.ContainsFunc(v.Rows(sv.Name), func(row fsm.Container) bool { return row.Build == r.Build && row.Status }) {
			return r, true
		}
	}
	return fsm.Revision{}, false
}

// rolloutFailure looks for rows that show a service's newest build to be bad. Rows on nodes that
// are not alive are ignored. Every crash of a previously healthy row counts.
func rolloutFailure(v *fsm.State, sv fsm.Service, now int64) (reason string, bad bool) {
	newest := sv.Newest()
	if sv.Spec.RunOnce {
		return runFailure(v, sv, now)
	}
	if sv.HasDownContainer() {
		return downFailure(v, sv), true
	}

	good, _ := sv.LastGood()
	shortensStart := good.Build == newest.Build && sv.Spec.Health.StartTimeout < good.Spec.Health.StartTimeout
	if sv.BuildWasGood(newest.Build) && !shortensStart {
		return "", false
	}

	crashes, last := 0, fsm.Container{}
	for _, row := range v.Rows(sv.Name) {
		n, _ := v.Node(row.Node)
		within := sv.HealthyWithin(row)
		isLate := now-max(row.Began, newest.At) >= within.Milliseconds()
		showsNoCrashes := !row.Proven || sv.Spec.LimitsRestarts() // a failed check then causes no restart
		switch {
		case row.Build != newest.Build || row.Desired != fsm.Running || n.Status != fsm.NodeAlive:
		case isLate && row.Code == fsm.CauseAwaitedPort:
			return awaitedPortFailure(row, within), true
		case isLate && !row.Status && showsNoCrashes:
			return withRowReason(v, fmt.Sprintf("%s/%d on %s was not healthy within %s: ",
				row.Service, row.Number, row.Node, appspec.FormatDuration(within)), row), true
		case failedCheckReason(sv, row, now) != "":
			return failedCheckReason(sv, row, now), true
		case keepsExitingAtStart(sv.Spec, row, now):
			return withRowReason(v, fmt.Sprintf("%s/%d on %s keeps crashing: ", row.Service, row.Number, row.Node), row), true
		case staysOnLoopback(sv, row, now):
			return withRowReason(v, fmt.Sprintf("%s/%d on %s: ", row.Service, row.Number, row.Node), row), true
		case row.Proven && row.Failures > 0 && !row.ExitedCleanly():
			crashes += row.Failures
			if !row.Status && row.Since >= last.Since && !isCrashExcused(v, sv, row) {
				last = row
			}
		}
	}

	if crashes < crashLoopRestarts || last.Service == "" {
		return "", false
	}

	return withRowReason(v, fmt.Sprintf("%s/%d on %s keeps crashing: ", last.Service, last.Number, last.Node), last), true
}

// keepsExitingAtStart reports whether a row that has never been healthy is in a crash loop. A long
// health.start_timeout is meant for a slow start, so a container that is running now is left alone.
func keepsExitingAtStart(spec appspec.Spec, row fsm.Container, now int64) bool {
	allowsSlowStart := spec.DefaultsLevel >= appspec.ComposeLevel &&
		time.Duration(spec.Health.StartTimeout) > crashLoopLimit
	keepsExiting := row.Observed == fsm.Stopped && row.Failures >= crashLoopRestarts
	return allowsSlowStart && !row.Proven && keepsExiting && now-row.Began >= crashLoopLimit.Milliseconds()
}

// withRowReason appends a row's reason to what, shortened so that both fit in a reason.
func withRowReason(v *fsm.State, what string, row fsm.Container) string {
	return what + v.ShortenReason(fsm.WithoutBackOff(unhealthyReason(row)), len(what))
}

// unhealthyReason says why a new row is not healthy. Until something fails, the row's own reason only says why
// it was placed, or which ports its image has.
func unhealthyReason(row fsm.Container) string {
	code := row.Cause().Code
	hasCause := code != "" && code != fsm.CauseOther && code != fsm.CauseRequested
	switch {
	case hasCause, row.Failures > 0, row.PortTaken:
	case row.Observed == fsm.Running:
		return strings.TrimSuffix(fsm.WithExposedPort("it runs, but has not passed its health check;", row), ";")
	case row.Observed == fsm.Pending, row.Observed == fsm.Starting:
		return "its node has not started it yet"
	}
	return reasonOrDefault(row.Reason)
}

func reasonOrDefault(reason string) string {
	return cmp.Or(reason, "no reason reported by its node")
}

// upcomingRollout describes the progress of a rollout and when it will be rolled back. A service's
// first rollout is described by its rows instead.
func upcomingRollout(v *fsm.State, sv fsm.Service, sched *scheduler, now int64) (Pending, bool) {
	newest := sv.Newest()
	s := replicaSetOf(v, sv, optionalMoves{}, now)
	shouldRun := !sv.Removing && !sv.IsOnlyForRun() && (!sv.Stopped || sv.StartPending)
	if shouldRun && newest.Number == 1 && s.awaitsImage {
		return pendingService("start", sv.Name, "", s.pull.waitReason, noDueTime), true
	}
	if wait, _ := v.DependencyWait(sv); wait != "" && len(v.Rows(sv.Name)) == 0 {
		return pendingService("start", sv.Name, "", wait, noDueTime), true
	}
	if sv.Removing && sv.Task.Phase == fsm.Running && v.AtLevel() >= fsm.TaskLevel {
		return pendingService("delete", sv.Name, "", taskWaitReason(v, sv), noDueTime), true
	}

	if sv.Removing || sv.Stopped || sv.HasDownContainer() {
		return Pending{}, false
	}
	if sv.Spec.RunOnce {
		return upcomingRun(sv, s)
	}

	unfinished := newest.Outcome == fsm.Rolling || newest.Outcome == fsm.Failed
	if !unfinished || newest.Number <= 1 {
		return Pending{}, false
	}

	updated := s.countUpdated()
	p := Pending{What: fmt.Sprintf("roll out %s revision %d", sv.Name, newest.Number), DueMS: noDueTime,
		Cause: fsm.Cause{Code: fsm.CauseRollOut, Service: sv.Name}}
	p.Reason = fmt.Sprintf("%d of %d containers updated and healthy", updated, s.wanted)
	if newest.From != 0 {
		p.Code, p.What = fsm.CauseRollBack, fmt.Sprintf("roll %s back to revision %d", sv.Name, newest.From)
		p.Reason += "; " + newest.Why
	}

	if newest.Outcome == fsm.Failed {
		p.Reason = failedRolloutReason(sv)
		return p, true
	}
	if s.pull.waitReason != "" && (updated < s.wanted || s.awaitsTask) {
		p.Reason += "; " + s.pull.waitReason
		return p, true
	}

	if reason := standInObstacle(sched, s); reason != "" && updated < s.wanted {
		p.Reason += "; " + reason
	}
	obstacle := cmp.Or(s.silentNodeObstacle(v), s.replicaRolloutObstacle(v, now), s.readinessObstacle(),
		s.imageObstacle(v), restartObstacle(v, sv, now))
	if obstacle != "" {
		p.Reason += "; " + obstacle
	}
	if awaitsResponse(sv, now) && now >= newest.ResponseWaitFrom {
		p.Reason += "; " + noResponseReason + "; waiting for one, for at most rollout.healthy_within"
		p.DueMS = responseDeadline(sv) - now
	}
	if verdict := judgeErrors(v, sv, now); verdict.holds() {
		return verdict.explainHold(v, sv, p), true
	}

	target, ok := rollbackTarget(v, sv)
	if f, failing := s.firstCheckFailure(v); failing && ok && newest.From == 0 {
		return pendingRollback(sv, target, f.reason, max(0, f.deadline-now)), true
	}
	if updated == s.wanted && !checksPassed(sv, s.kept) {
		p.Reason += "; waiting for one of them to pass the readiness check"
	}

	if !ok || newest.From != 0 || sv.BuildWasGood(newest.Build) {
		return p, true
	}

	isNextDeadline := func(left int64) bool { return left > 0 && (p.DueMS == noDueTime || left < p.DueMS) }
	for _, row := range v.Rows(sv.Name) {
		left := max(row.Began, newest.At) + sv.HealthyWithin(row).Milliseconds() - now
		if staysOnLoopback(sv, row, now+left) {
			left = row.Since + loopbackLimit.Milliseconds() - now
		}

		unproven := row.Build == newest.Build && row.Desired == fsm.Running && !row.Proven
		if unproven && isNextDeadline(left) {
			reason := fmt.Sprintf("unless %s/%d is healthy by then (%s)", sv.Name, row.Number, unhealthyReason(row))
			p = pendingRollback(sv, target, reason, left)
		}
		if deadline, waits := checkDeadline(sv, row); waits && isNextDeadline(deadline-now) {
			reason := fmt.Sprintf("unless %s/%d passes rollout.check by then", sv.Name, row.Number)
			p = pendingRollback(sv, target, reason, deadline-now)
		}
	}

	return p, true
}

func pendingRollback(sv fsm.Service, target fsm.Revision, reason string, due int64) Pending {
	what := fmt.Sprintf("roll %s back from revision %d to %d", sv.Name, sv.Newest().Number, target.Number)
	return Pending{what, reason, due, fsm.Cause{Code: fsm.CauseRollBack, Service: sv.Name}}
}

// countUpdated counts the kept rows that have the newest build, are healthy, pass rollout.check if
// there is one, and have no health trial pending.
func (s replicaSet) countUpdated() int {
	newest, updated := s.service.Newest(), 0
	for _, row := range s.kept {
		if row.Build == newest.Build && s.service.PassesRolloutCheck(row) && !newest.AwaitsHealthTrial(row) {
			updated++
		}
	}
	return updated
}

// failedRolloutReason explains why a failed revision stays, and what to do about it.
func failedRolloutReason(sv fsm.Service) string {
	newest := sv.Newest()
	if newest.From != 0 {
		return newest.Reason + "; a revision that was chosen manually is not rolled back automatically: " +
			"apply a fixed spec, or choose another revision from 'orchctl history " + sv.Name + "'"
	}
	return newest.Reason + "; there is no good revision to roll back to: apply a fixed spec"
}

// checkDeadline returns the time (ms) by which a healthy row of the newest build must pass
// rollout.check. waits is false if it passes, or is no such row.
func checkDeadline(sv fsm.Service, row fsm.Container) (deadline int64, waits bool) {
	newest := sv.Newest()
	if row.Build != newest.Build || row.Desired != fsm.Running || !row.Status || sv.PassesRolloutCheck(row) {
		return 0, false
	}

	from := max(row.Began, row.CheckedUntil, newest.At)
	if len(sv.CalledPorts) > 0 { // the check begins only once the row listens on them
		from = max(from, min(row.Since, row.Began+sv.Spec.CalledPortWait().Milliseconds()))
	}
	return from + time.Duration(sv.Spec.Rollout.HealthyWithin).Milliseconds(), true
}

// countUnchecked counts the updated rows whose rollout.check holds up the update of the next. A
// build that was good before is waited for only until the deadline, so that a rollback finishes.
func (s replicaSet) countUnchecked(now int64) (n int) {
	for _, row := range s.kept {
		if deadline, waits := checkDeadline(s.service, row); waits && (now < deadline || !s.service.BuildWasGood(row.Build)) {
			n++
		}
	}
	return n
}

// failedCheckReason returns why a row's rollout.check fails the rollout, or "".
func failedCheckReason(sv fsm.Service, row fsm.Container, now int64) string {
	if deadline, waits := checkDeadline(sv, row); !waits || now < deadline {
		return ""
	}
	return fmt.Sprintf("%s/%d on %s did not pass rollout.check within %s", row.Service, row.Number, row.Node,
		appspec.FormatDuration(time.Duration(sv.Spec.Rollout.HealthyWithin)))
}

const noResponseReason = "the new version has not responded to any of its requests"

// minHungRequests is how many requests must fail for the rollback of a version that has responded to none. Fewer
// may be the long polls of one visitor.
const minHungRequests = 5

// responseFailure returns why the responses of the newest revision fail its rollout, or "".
func responseFailure(sv fsm.Service, now int64) string {
	responses, limit := sv.Newest().Responses, sv.Spec.Rollout.MaxErrors
	if sv.JudgedByResponses() && responses.Exceeds(limit) {
		return fmt.Sprintf("more failed requests than rollout.max_errors (%s) allows: %s", limit, responses.Summary())
	}

	// A quiet service never collects enough requests for that comparison.
	failsAlone := responses.New.Failures >= minHungRequests && responses.Old.Failures == 0
	if lacksResponse(sv) && now >= responseDeadline(sv) && failsAlone {
		return noResponseReason + ": " + responses.Summary()
	}
	return ""
}

// hasTooFewRequests reports whether a rollout would succeed without a verdict on its responses.
func hasTooFewRequests(sv fsm.Service) bool {
	return sv.JudgedByResponses() && sv.Newest().Responses.TooFew(sv.Spec.Rollout.MaxErrors)
}

// lacksResponse reports whether the newest revision has been sent requests, and has responded to none.
func lacksResponse(sv fsm.Service) bool {
	return sv.Newest().FirstResponse == fsm.FirstResponseAwaited && sv.JudgedByResponses()
}

// responseDeadline returns the time (ms) at which an update goes on without a first response.
func responseDeadline(sv fsm.Service) int64 {
	return sv.Newest().ResponseWaitFrom + time.Duration(sv.Spec.Rollout.HealthyWithin).Milliseconds()
}

// awaitsResponse reports whether an update waits for its first response. Requests that hang count as failures only
// once they end, and can be compared only while the old version still serves.
func awaitsResponse(sv fsm.Service, now int64) bool {
	return lacksResponse(sv) && now < responseDeadline(sv)
}

// successReason returns the code and reason of an update that is rolled out.
func (s replicaSet) successReason() (fsm.CauseCode, string) {
	sv := s.service
	reason := fmt.Sprintf("%d of %d containers updated and healthy", len(s.kept), s.wanted)

	switch {
	case sv.Completed():
		return fsm.CauseOther, "completed with exit code 0"
	case lacksResponse(sv):
		return fsm.CauseTooFewRequests, reason + ", but " + noResponseReason + ", so it may hang"
	case hasTooFewRequests(sv):
		return fsm.CauseTooFewRequests, reason + fsm.ReasonTooFewRequests
	}
	return fsm.CauseOther, reason
}
