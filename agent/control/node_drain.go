package control

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"orch/fsm"
	"orch/fsm/appspec"
)

// mustMove reports whether a row has to move to another node.
func mustMove(v *fsm.State, sv fsm.Service, row fsm.Container, now int64) bool {
	n, _ := v.Node(row.Node)
	if isEvicted(v, sv, row) || violatesLabels(v, sv, row) || deadTooLong(n, now) {
		return true
	}
	staysDead := n.Status == fsm.NodeDead && now >= replacementDue(n)
	return staysDead && canReplaceUnstopped(v, sv, row)
}

// replacementDue returns the time (ms) from which containers that still respond on a dead node are
// replaced.
func replacementDue(n fsm.Node) int64 { return n.Since + replaceAfter.Milliseconds() }

// canReplaceUnstopped reports whether a container may be replaced although it cannot be stopped.
// That requires that it has no data and that its service lets the old and the new container run at
// the same time. A worker is replaced too, because its jobs would otherwise wait for the node.
func canReplaceUnstopped(v *fsm.State, sv fsm.Service, row fsm.Container) bool {
	stopsFirst := v.StopsFirst(sv.Spec) || v.StopsFirstForImageData(sv)
	return !staysWithData(v, sv, row) && !hasData(v, sv.SpecOf(row)) && !stopsFirst
}

// blockedRows returns the kept rows that have to move but exceed the capacity of the other nodes.
func (s replicaSet) blockedRows(v *fsm.State, now int64) []fsm.Container {
	var moving []fsm.Container
	for _, row := range s.kept {
		if row.NextNode == "" && mustMove(v, s.service, row, now) {
			moving = append(moving, row)
		}
	}
	if len(moving) == 0 {
		return nil
	}
	return moving[min(len(moving), s.freeSlots(v)):]
}

func (s replicaSet) isBlocked(row fsm.Container) bool {
	return slices.ContainsFunc(s.blocked, func(o fsm.Container) bool { return o.Number == row.Number })
}

// freeSlots returns how many rows of the service other nodes can take, given their labels and
// scale.per_node.
func (s replicaSet) freeSlots(v *fsm.State) int {
	perNode, rowsOnNode := v.NodeLimit(s.service.Spec), map[string]int{}
	for _, row := range s.kept {
		rowsOnNode[targetNode(row)]++
	}
	free := len(s.kept) - s.wanted // missing rows are placed first
	for _, n := range v.Nodes {
		if !isEligible(s.service.Spec, n) {
			continue
		}
		if perNode == 0 {
			return math.MaxInt
		}
		free += max(0, perNode-rowsOnNode[n.ID])
	}
	return max(0, free)
}

// isEligible reports whether a node can receive containers of a service. Suspect nodes count, so
// that a brief suspicion does not cancel a move.
func isEligible(spec appspec.Spec, n fsm.Node) bool {
	return !isDown(n.Status) && !n.Leaving() && n.Matches(spec)
}

// blockedReason explains why no node can take the blocked rows of a service, and what to do about it.
func blockedReason(v *fsm.State, sv fsm.Service) string {
	if !slices.ContainsFunc(v.Nodes, func(n fsm.Node) bool { return isEligible(sv.Spec, n) }) {
		return noNodeReason(v, sv.Spec)
	}
	return fmt.Sprintf("every other eligible node is at scale.per_node (%d): add a node, raise scale.per_node, or run fewer containers",
		v.NodeLimit(sv.Spec))
}

// DrainObstacles explains why containers cannot move off a node that is drained or leaving. It is
// empty while they are moving. DrainedData covers the containers that stay with their data.
func DrainObstacles(v *fsm.State, node string, now int64) string {
	var reasons []string
	for _, sv := range v.Services {
		if v.Replicated(sv.Spec) {
			if reason := replicaDrainObstacle(v, sv, node, now); reason != "" {
				reasons = append(reasons, reason)
			}
			continue
		}

		rows := v.Rows(sv.Name)
		i := slices.IndexFunc(rows, func(row fsm.Container) bool {
			return row.Node == node && row.Desired == fsm.Running && mustMove(v, sv, row, now)
		})
		if i < 0 {
			continue
		}

		if reason := replicaSetDuringTask(v, sv, optionalMoves{}, now).moveObstacle(v, node, now); reason != "" {
			reasons = append(reasons, fmt.Sprintf("%s cannot move: %s", sv.Name, reason))
		}
	}

	if more := len(reasons) - maxListed; more > 0 {
		reasons = append(reasons[:maxListed], fmt.Sprintf("%d more services cannot move", more))
	}

	return strings.Join(reasons, "; ")
}

// drainObstaclesSuffix formats DrainObstacles for appending to a message.
func drainObstaclesSuffix(v *fsm.State, node string, now int64) string {
	if reason := DrainObstacles(v, node, now); reason != "" {
		return "; " + reason
	}
	return ""
}

// moveObstacle returns what keeps the rows of a service on a node that they have to leave, or "".
func (s replicaSet) moveObstacle(v *fsm.State, node string, now int64) string {
	if slices.ContainsFunc(s.blocked, func(row fsm.Container) bool { return row.Node == node }) {
		return blockedReason(v, s.service)
	}
	if s.awaitsTask || s.pull.failed {
		return s.pull.waitReason
	}
	if s.stopFirst {
		return ""
	}

	for _, row := range slices.Concat(s.extra, s.kept) {
		if row.Node != node && !row.Status && (row.Failures > 0 || !s.mayRecover(row, now)) {
			reason := fsm.WithoutBackOff(reasonOrDefault(row.Reason))
			return fmt.Sprintf("waiting for %s/%d on %s to become healthy (%s)", row.Service, row.Number, row.Node, reason)
		}
	}

	if len(s.extra) == 0 {
		return standInObstacle(newScheduler(v), s)
	}

	return ""
}

// upcomingReplacement describes when a container that still responds on a dead node will be
// replaced, or why it will not.
func upcomingReplacement(v *fsm.State, sv fsm.Service, row fsm.Container, now int64) Pending {
	n, _ := v.Node(row.Node)
	switch {
	case awaitsNodeReason(v, sv, row) == "" && mustMove(v, sv, row, now):
		reason := fmt.Sprintf("node %s is dead; a replacement on another node must become healthy first", n.ID)
		if sv.IsWorker() {
			reason = fmt.Sprintf("node %s is dead", n.ID)
		}
		if obstacle := replicaSetOf(v, sv, optionalMoves{}, now).moveObstacle(v, n.ID, now); obstacle != "" {
			reason = fmt.Sprintf("node %s is dead; %s", n.ID, obstacle)
		}
		return pendingRow("replace", row, "", reason, noDueTime)
	case canReplaceUnstopped(v, sv, row):
		return pendingRow("replace", row, "", "unless node "+n.ID+" comes back first", replacementDue(n)-now)
	case staysWithData(v, sv, row) || hasData(v, sv.SpecOf(row)):
		reason := "its data is on that node: start orchd there"
		if len(n.SharedWith()) > 0 { // other nodes have the data too
			reason = "it may still write to its volume, so it must stop before it is replaced: start orchd on that node"
		}
		return pendingRow("keep", row, " on "+n.ID, reason, noDueTime)
	}
	return pendingRow("keep", row, " on "+n.ID,
		"it must stop before its replacement starts (rollout.order): start orchd on that node", noDueTime)
}
