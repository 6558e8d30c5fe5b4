package control

import (
	"cmp"
	"fmt"
	"slices"

	"orch/fsm"
	"orch/fsm/appspec"
)

// UnplacedRows returns, by service, the first container of its newest revision that no node can
// take. Only Number and Reason are set. It looks past the wait for an image, a dependency or a before
// command, so it also works on the state that a plan would create.
func UnplacedRows(v *fsm.State, now int64) map[string]fsm.Container {
	out := map[string]fsm.Container{}
	sr := newScheduler(v)
	limit := v.ScaleLimiter()
	for _, sv := range v.Services {
		sv.Decision.Desired = limit(sv, decideReplicas(sv, now).Desired)
		s := splitRows(v, sv)
		if s.wanted == 0 || s.paused {
			continue
		}

		s.standIns = s.extra
		for _, row := range s.kept {
			if row.Build != sv.Newest().Build {
				s.outdated = append(s.outdated, row)
			}
		}

		_, unplaced := s.planPlacements(sr)
		begun := sv.Task.Build == sv.Newest().TaskID() && !sv.Task.Canceled
		if unplaced.Reason == "" && sv.NeedsBeforeTask() && !begun {
			if _, ok := taskNode(v, sv, newScheduler(v)); !ok {
				unplaced = fsm.Container{Number: s.highestNumber + 1, Reason: sr.placementObstacle(sv, 0)}
			}
		}

		if unplaced.Reason != "" {
			out[sv.Name] = unplaced
		}
	}

	return out
}

// placementObstacle explains why nodeFor has found no node for a container.
func (sr *scheduler) placementObstacle(sv fsm.Service, number int) string {
	v := sr.view
	if reason := cmp.Or(volumeObstacle(v, sv.Spec, number), startObstacle(v, sv)); reason != "" {
		return reason
	}

	if number > 0 && v.Replicated(sv.Spec) {
		if reason := sr.unplacedReason(sv, number); reason != "" {
			return reason
		}
	}

	owner, _ := sr.volumeOwner(sv.Spec, number)
	n, _ := v.Node(owner)
	switch limit := sr.maxPerNode[sv.Name]; {
	case owner != "" && nodeRunning(n) && limit > 0:
		return fmt.Sprintf("its volumes are on node %s, which is at scale.per_node (%d): raise it, or run fewer containers", owner, limit)
	case owner != "":
		return fmt.Sprintf("waiting for node %s, which has its volumes", owner)
	case !slices.ContainsFunc(v.Nodes, func(n fsm.Node) bool { return schedulable(n) && n.Matches(sv.Spec) }):
		return noNodeReason(v, sv.Spec)
	case limit > 0:
		return fmt.Sprintf("every eligible node is at scale.per_node (%d): add a node, raise scale.per_node, or run fewer containers", limit)
	}

	return "waiting for the node that has its volumes"
}

func noPortReason() string {
	return fmt.Sprintf("waiting for a free port in the range %d to %d: scale a service down", firstPort,
		appspec.MaxPort)
}
