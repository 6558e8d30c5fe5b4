package control

import (
	"fmt"
	"slices"
	"time"

	"orch/fsm"
)

// An impaired node is unfit for every service (see unfitNodes), so it gets new containers last. A silent one also
// stops none.

// skipStopAfter is how long a node must have been silent before a service goes on without a stop there.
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

func skipStopDue(n fsm.Node) int64 { return n.SilentSince + skipStopAfter.Milliseconds() }

// planSkippedStop ends the wait for a row that should stop, if that is due and allowed.
func planSkippedStop(v *fsm.State, row fsm.Container, now int64) []Action {
	n, _ := v.Node(row.Node)
	if n.SilentSince == 0 || now < skipStopDue(n) || row.StopSkipped {
		return nil
	}

	if sv, _ := v.Service(row.Service); !maySkipStop(v, sv, row) {
		return nil
	}

	reason := fmt.Sprintf("it may still run, and gets no new requests; %s stops it once it responds again", n.ID)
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

// upcomingSilentStop describes what becomes of a row that its silent node should stop.
func upcomingSilentStop(v *fsm.State, sv fsm.Service, row fsm.Container, now int64) Pending {
	n, _ := v.Node(row.Node)
	if row.StopSkipped || !maySkipStop(v, sv, row) {
		return pendingRow("stop", row, "", "when "+n.ID+" responds again", noDueTime)
	}
	return pendingRow("go on without", row, "", "unless "+n.ID+" can stop it first", max(0, skipStopDue(n)-now))
}

// leavesImpairedNode moves a new container that may never pass its check where it is, and reports whether it has.
// Otherwise the node would make a good version fail.
func (rp *repairPlanner) leavesImpairedNode(row fsm.Container, sv fsm.Service) bool {
	n, _ := rp.v.Node(row.Node)
	isStarting := row.Health() == fsm.RowStarting && !rp.History(row).Passes()
	if !n.Impaired || !isStarting || !mayRunTwice(rp.v, sv, row) {
		return false
	}

	node, ok := rp.scheduler().pickFitNode(row)
	if ok {
		rp.relaunch(row, node, row.Port, row.Failures, fsm.CauseNodeFault, "node "+n.ID+" is impaired")
	}
	return ok
}
