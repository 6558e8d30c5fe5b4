package control

import (
	"cmp"
	"fmt"
	"iter"
	"slices"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

// maxInconclusiveChecks is how many probes in a row may time out, or fail to run, before a container
// stops being ready. A container under load is slow, but should keep its traffic.
const maxInconclusiveChecks = 3

// checkState is what this term's probes have found for one check of one container. The zero value
// means not probed yet, and leaves the recorded result as it is.
type checkState struct {
	passed, failed bool // the last probe had this definite result
	passes         int  // in a row
	// timeouts and unavailable count the probes since the last definite result that timed out, and
	// that could not be run.
	timeouts, unavailable int
	reason                string
}

func (s *checkState) record(err error) {
	if err == nil {
		*s = checkState{passed: true, passes: s.passes + 1}
		return
	}
	next := checkState{timeouts: s.timeouts, unavailable: s.unavailable, reason: err.Error()}
	switch failed, timedOut := isCheckFailure(err); {
	case timedOut:
		next.timeouts++
	case failed:
		next = checkState{failed: true, reason: err.Error()}
	default:
		next.unavailable++
	}
	*s = next
}

// unavailablePolicy says what becomes of a check that repeatedly cannot be run.
type unavailablePolicy int

const (
	keepIfUnavailable unavailablePolicy = iota // it keeps its recorded result
	failIfUnavailable
)

// verdict returns whether the check passes, given the recorded result. On a lost node, a check must
// pass to count.
func (s checkState) verdict(recorded, nodeDown bool, policy unavailablePolicy) bool {
	switch {
	case s.passed:
		return true
	case s == checkState{}:
		return recorded
	case s.failed || nodeDown || s.timeouts >= maxInconclusiveChecks:
		return false
	case policy == failIfUnavailable && s.unavailable >= maxInconclusiveChecks:
		return false
	}
	return recorded
}

func hasChecks(sv fsm.Service) bool { return slices.ContainsFunc(sv.Revisions, revisionHasChecks) }

func revisionHasChecks(r fsm.Revision) bool {
	return r.Spec.Ready != nil || r.Spec.Rollout.Check != nil
}

// checkedRows yields the running rows that have a readiness check or a rollout check. A row is
// first checked when it is healthy.
func checkedRows(v *fsm.State) iter.Seq2[fsm.Service, fsm.Container] {
	return func(yield func(fsm.Service, fsm.Container) bool) {
		for sv := range v.AwakeServices {
			if !hasChecks(sv) {
				continue
			}
			for _, row := range v.Rows(sv.Name) {
				running := row.Observed == fsm.Running && row.Desired == fsm.Running
				hasPassedCheck := row.Status || row.Ready || row.Checked
				if !running || !hasPassedCheck {
					continue
				}
				if revisionHasChecks(sv.RevisionOf(row)) && !yield(sv, row) {
					return
				}
			}
		}
	}
}

// planReadiness records the results that differ from the state. Rows that stop being ready come
// first, so that a former primary leaves the routing before its successor enters it.
func planReadiness(v *fsm.State, seen map[checkKey]checkState) []Action {
	passing := map[string]bool{} // services with a container that is known to be ready
	for k, s := range seen {
		if k.check == readinessCheck && s.passed {
			passing[k.service] = true
		}
	}

	var leaving, others []Action
	for sv, row := range checkedRows(v) {
		n, _ := v.Node(row.Node)
		readiness := seen[checkKeyOf(row, readinessCheck)]
		policy := keepIfUnavailable
		if passing[sv.Name] {
			policy = failIfUnavailable
		}

		c := fsm.SetReadiness{
			Row: row.Row(), Ready: readiness.verdict(row.Ready, isDown(n.Status), policy),
			Checked: seen[checkKeyOf(row, rolloutCheck)].verdict(row.Checked, isDown(n.Status), failIfUnavailable),
		}
		if !c.Ready {
			c.Reason = unreadyReason(row, readiness, isDown(n.Status))
		}

		// Only the first reason is recorded, because a command's output may differ each time.
		if c.Ready == row.Ready && c.Checked == row.Checked && (c.Reason == "" || row.UnreadyReason != "") {
			continue
		}

		if row.Ready && !c.Ready {
			leaving = append(leaving, Action{c, c.Reason})
		} else {
			others = append(others, Action{c, "check result changed"})
		}
	}

	return limitActions(append(leaving, others...))
}

func unreadyReason(row fsm.Container, s checkState, nodeDown bool) string {
	switch {
	case s.reason == "":
		return row.UnreadyReason
	case nodeDown && !s.failed:
		return "node " + row.Node + " is down"
	}
	return s.reason
}

// readyCover decides whether a container may be stopped for a planned change. A ready one normally
// needs another ready one in its place, or requests would fail. But where only a primary is ready,
// no other can be until the primary has stopped. Services with replica volumes have their own rules.
type readyCover struct {
	service fsm.Service
	limited bool
	spare   int // ready rows beyond those that the service needs
}

// newReadyCover counts the ready rows. An unready row is expected to become ready until it has been
// healthy for rollout.healthy_within, and counts as a standby after that.
func (s replicaSet) newReadyCover(now int64) readyCover {
	sv := s.service
	if !hasChecks(sv) || s.wanted == 0 || s.singleWriter || sv.Spec.HasScope(appspec.ScopeReplica) {
		return readyCover{}
	}

	ready := 0
	standbys := 0
	warmingUp := false
	for i, row := range slices.Concat(s.kept, s.extra) {
		switch {
		case !row.Status || row.Desired != fsm.Running:
		case sv.IsReady(row):
			ready++
		case now-row.Since < time.Duration(sv.Spec.Rollout.HealthyWithin).Milliseconds():
			warmingUp = true
		case i < len(s.kept):
			standbys++
		}
	}

	fewStandbys := 2*standbys < s.wanted
	limited := warmingUp || (!s.stopFirst && fewStandbys)
	return readyCover{service: sv, limited: limited, spare: ready - (s.wanted - standbys)}
}

// allows reports whether a row may be stopped.
func (c readyCover) allows(row fsm.Container) bool {
	return !c.limited || c.spare > 0 || !c.service.IsReady(row)
}

// take records that a row will be stopped.
func (c *readyCover) take(row fsm.Container) {
	if c.limited && c.service.IsReady(row) {
		c.spare--
	}
}

// readinessObstacle says which unready container an update waits for, or returns "".
func (s replicaSet) readinessObstacle() string {
	if len(s.outdated) == 0 || slices.ContainsFunc(s.outdated, s.readyCover.allows) {
		return ""
	}
	for _, row := range slices.Concat(s.extra, s.kept) {
		if row.Status && row.Desired == fsm.Running && !s.service.IsReady(row) {
			return fmt.Sprintf("waiting for %s/%d to be ready: %s", row.Service, row.Number, cmp.Or(row.UnreadyReason, "not checked yet"))
		}
	}
	return ""
}
