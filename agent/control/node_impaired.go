package control

import (
	"fmt"
	"slices"
	"time"

	"orch/fsm"
)

// An impaired node is unfit for every service (see unfitNodes), so it gets new containers last. A silent one also
// stops none.

// skipStopAfter is how long a node must have been silent, or a stop on an impaired node late, before a service goes on
// without that stop.
const skipStopAfter = 2 * time.Minute

// mayRunTwice reports whether another container may take the place of a row that cannot be stopped on a live node.
func mayRunTwice(v *fsm.State, sv fsm.Service, row fsm.Container) bool {
	return canReplaceUnstopped(v, sv, row) && !sv.IsWorker() && !sv.Spec.RunOnce
}

// maySkipStop reports whether a service can do without the stop of a row, because a node that works has room for
// its replacement.
func maySkipStop(v *fsm.State, sv fsm.Service, row fsm.Container) bool {
	if !mayRunTwice(v, sv, row) || row.Paused || sv.Stopped || sv.Removing {
		return false
	}

	kept := map[string]int{} // by node
	for _, other := range splitRows(v, sv).kept {
		if other.Number != row.Number {
			kept[targetNode(other)]++
		}
	}

	limit := v.NodeLimit(sv.Spec)
	return slices.ContainsFunc(v.Nodes, func(n fsm.Node) bool {
		hasRoom := limit == 0 || kept[n.ID] < limit
		return isEligible(sv.Spec, n) && !n.Impaired && hasRoom
	})
}

// skipStopDue returns the time (ms) from which the stop of a row on an impaired node is no longer expected.
func skipStopDue(n fsm.Node, sv fsm.Service, row fsm.Container) int64 {
	from := row.Since + sv.GraceOf(row).Milliseconds()
	if n.SilentSince != 0 {
		from = min(from, n.SilentSince)
	}
	return from + skipStopAfter.Milliseconds()
}

// isStopOverdue reports whether a row should have stopped, and its impaired node has had its time.
func isStopOverdue(v *fsm.State, row fsm.Container, now int64) bool {
	n, _ := v.Node(row.Node)
	sv, _ := v.Service(row.Service)
	return row.Desired == fsm.Stopped && n.Impaired && now >= skipStopDue(n, sv, row)
}

// planSkippedStop ends the wait for a row that should stop, if that is due and allowed.
func planSkippedStop(v *fsm.State, row fsm.Container, now int64) []Action {
	sv, _ := v.Service(row.Service)
	if row.StopSkipped || !isStopOverdue(v, row, now) || !maySkipStop(v, sv, row) {
		return nil
	}

	reason := fmt.Sprintf("it may still run, and gets no new requests; %s stops it as soon as it can", row.Node)
	return []Action{{fsm.SkipStop{Row: row.Row(), Reason: reason}, reason}}
}

// awaitsSilentNode reports whether a row is better left serving, because it could be drained but not replaced.
func awaitsSilentNode(v *fsm.State, sv fsm.Service, row fsm.Container) bool {
	n, _ := v.Node(row.Node)
	return n.SilentSince != 0 && !isDown(n.Status) && !maySkipStop(v, sv, row)
}

// silentNodeObstacle names a row whose silent node holds up an update, or returns "".
func (s replicaSet) silentNodeObstacle(v *fsm.State) string {
	for _, row := range s.outdated {
		if awaitsSilentNode(v, s.service, row) {
			return fmt.Sprintf("%s/%d must stop first, and %s cannot stop it now", row.Service, row.Number, row.Node)
		}
	}
	return ""
}

// upcomingImpairedStop describes what becomes of a row that its impaired node should stop.
func upcomingImpairedStop(v *fsm.State, sv fsm.Service, row fsm.Container, now int64) Pending {
	n, _ := v.Node(row.Node)
	if row.StopSkipped || !maySkipStop(v, sv, row) {
		return pendingRow("stop", row, "", "as soon as "+n.ID+" can", noDueTime)
	}

	due := max(0, skipStopDue(n, sv, row)-now)
	return pendingRow("go on without", row, "", "unless "+n.ID+" can stop it first", due)
}

// leavesImpairedNode moves a new container that has used half of its time to become healthy, and reports whether it
// has. Otherwise the node would make a good version fail.
func (rp *repairPlanner) leavesImpairedNode(row fsm.Container, sv fsm.Service) bool {
	n, _ := rp.v.Node(row.Node)
	if !n.Impaired || row.Health() != fsm.RowStarting || rp.History(row).Passes() {
		return false
	}

	patience := time.Duration(sv.Spec.Rollout.HealthyWithin) / 2
	isLate := rp.now-row.Began >= patience.Milliseconds()
	if !isLate || row.Build != sv.Newest().Build || !mayRunTwice(rp.v, sv, row) {
		return false
	}

	node, ok := rp.scheduler().pickFitNode(row)
	if ok {
		reason := fmt.Sprintf("moving to %s because %s is impaired", node, n.ID)
		rp.add(fsm.Renew{Row: row.Row(), Node: node, Build: row.Build, Deadline: rp.now, Reason: reason}, reason)
	}
	return ok
}
