package control

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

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
