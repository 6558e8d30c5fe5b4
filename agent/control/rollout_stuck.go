package control

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"orch/fsm"
)

// stuckDependencyFailures is how often a dependency must have failed in a row to count as down for good.
const stuckDependencyFailures = 6

// StuckReason returns why the newest revision of a service cannot run unless a user acts or a node returns. It returns
// "" if the revision is rolled out and serves, or only waits for work that is under way, however slow that is.
// unplaced is the result of UnplacedRows.
func StuckReason(v *fsm.State, sv fsm.Service, unplaced map[string]fsm.Container, now int64) string {
	search := stuckSearch{view: v, unplaced: unplaced, now: now}
	if reason := search.ownReason(sv); reason != "" {
		return reason
	}

	search.visited = map[string]bool{}
	return search.dependencyReason(sv)
}

// stuckSearch looks at a service, and at those that it waits for.
type stuckSearch struct {
	view     *fsm.State
	unplaced map[string]fsm.Container
	now      int64
	visited  map[string]bool
}

func (s stuckSearch) ownReason(sv fsm.Service) string {
	v := s.view
	rows := v.Rows(sv.Name)
	serves := sv.Newest().Outcome == fsm.Good && countHealthy(rows) > 0
	shouldRun := !sv.Removing && !sv.Stopped && !sv.Completed()
	if serves || !shouldRun || awaitsPlannedWork(v, sv) {
		return ""
	}

	if reason := s.unplaced[sv.Name].Reason; reason != "" {
		return reason
	}
	if pull := pullProgressOf(v, sv, s.now); pull.failed {
		return pull.waitReason
	}

	for _, row := range rows {
		if reason := stuckRowReason(v, sv, row); reason != "" {
			return reason
		}
	}
	return ""
}

// dependencyReason names a stuck service that sv waits for, directly or through others.
func (s stuckSearch) dependencyReason(sv fsm.Service) string {
	v := s.view
	if s.visited[sv.Name] {
		return ""
	}
	s.visited[sv.Name] = true

	if reason := s.restartReason(sv); reason != "" || !v.AwaitsDependency(sv) {
		return reason
	}

	for _, name := range slices.Sorted(maps.Keys(sv.Spec.DependsOn)) {
		dependency, exists := v.Service(name)
		if !exists || countHealthy(v.Rows(name)) > 0 { // it is probably another one that sv waits for
			continue
		}

		if reason := cmp.Or(s.ownReason(dependency), s.crashLoopReason(sv, dependency)); reason != "" {
			return fmt.Sprintf("it waits for %s: %s", name, reason)
		}
		if reason := s.dependencyReason(dependency); reason != "" {
			return reason
		}
	}
	return ""
}

// restartReason is dependencyReason for the restarts that sv waits for.
func (s stuckSearch) restartReason(sv fsm.Service) string {
	for _, restart := range awaitedRestarts(s.view, sv, s.now) {
		dependency := restart.Service
		if reason := s.ownReason(dependency); reason != "" {
			return fmt.Sprintf("it waits for %s: %s", dependency.Name, reason)
		}
		if restart.Revision.Outcome == fsm.Failed {
			return "it waits for " + dependency.Name + ": its restart has failed, and no container stays healthy"
		}
		if reason := s.dependencyReason(dependency); reason != "" {
			return reason
		}
	}
	return ""
}

// crashLoopReason describes a required dependency that keeps crashing. The leader fails only a build that is new.
func (s stuckSearch) crashLoopReason(sv, dependency fsm.Service) string {
	_, optional := sv.Spec.DependencyOn(dependency.Name)
	if optional || dependency.Newest().Outcome != fsm.Good {
		return ""
	}

	for _, row := range s.view.Rows(dependency.Name) {
		keepsRunning := row.Observed == fsm.Running && s.now-row.Since >= fsm.StableAfter
		if row.Failures >= stuckDependencyFailures && !keepsRunning {
			return fmt.Sprintf("%s/%d keeps crashing: %s", row.Service, row.Number,
				fsm.WithoutBackOff(unhealthyReason(row)))
		}
	}
	return ""
}

// awaitsPlannedWork reports whether a service may be held up by something that ends by itself: a reboot, the copy of a
// volume, or the removal of a service that had one of its volumes.
func awaitsPlannedWork(v *fsm.State, sv fsm.Service) bool {
	if slices.ContainsFunc(v.Nodes, func(n fsm.Node) bool { return n.Rebooting }) {
		return true
	}

	for number := 1; number <= max(1, sv.Decision.Desired); number++ {
		for _, r := range v.VolumesOf(sv.Spec, number) {
			_, restoring := v.RestoreOf(r.Key)
			if r.Frozen() || r.Moving() || r.AwaitsCopy() || restoring {
				return true
			}
		}
	}

	for _, volume := range sv.Spec.Volumes {
		if slices.ContainsFunc(v.Services, func(other fsm.Service) bool {
			_, mounts := other.Spec.Volume(volume.Name)
			return other.Removing && mounts
		}) {
			return true
		}
	}
	return false
}

// stuckRowReason returns why a row can neither run the newest build nor make way for it, or "".
func stuckRowReason(v *fsm.State, sv fsm.Service, row fsm.Container) string {
	n, _ := v.Node(row.Node)
	if isDown(n.Status) {
		return awaitsNodeReason(v, sv, row)
	}

	isOutdated := row.Build != sv.Newest().Build
	mustStop := isOutdated || row.Desired != fsm.Running
	if mustStop && !row.StopSkipped && awaitsSilentNode(v, sv, row) {
		return fmt.Sprintf("%s/%d must stop first, and %s cannot stop it now", row.Service, row.Number, row.Node)
	}

	image, _ := v.Image(sv.Newest().ImageKey())
	if pull := image.On(row.Node); isOutdated && pull.Failed && staysWithData(v, sv, row) {
		return fmt.Sprintf("%s has the service's data, and cannot get the image: %s", row.Node, pull.Reason)
	}

	isStarted := row.Observed == fsm.Starting || row.Observed == fsm.Running
	if isStarted || mustStop {
		return ""
	}
	if row.FailedToStart() {
		return fsm.WithoutBackOff(row.Reason)
	}
	if row.Cause().Code == fsm.CauseNoEngine {
		return "on " + row.Node + " " + fsm.WithoutBackOff(row.Reason)
	}
	return ""
}
