package control

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"orch/fsm"
)

// Pending is something that the cluster will do automatically. DueMS is 0 if it is waiting for a
// condition instead of a time, and Reason then names the condition.
type Pending struct {
	What   string `json:"what"`
	Reason string `json:"reason"`
	DueMS  int64  `json:"due_in_ms"`
	fsm.Cause
}

// The verb of these three is also part of the code, so it must not change.

func pendingRow(verb string, row fsm.Container, details, reason string, due int64) Pending {
	cause := fsm.Cause{Code: fsm.CauseCode(verb + "-container"), Service: row.Service, Node: row.Node}
	return Pending{fmt.Sprintf("%s %s/%d%s", verb, row.Service, row.Number, details), reason, due, cause}
}

func pendingService(verb, name, details, reason string, due int64) Pending {
	cause := fsm.Cause{Code: fsm.CauseCode(verb + "-service"), Service: name}
	return Pending{verb + " " + name + details, reason, due, cause}
}

func pendingVolume(verb, key, details, reason string, due int64) Pending {
	cause := fsm.Cause{Code: fsm.CauseCode(verb + "-volume"), Volume: key}
	return Pending{verb + " volume " + key + details, reason, due, cause}
}

func pendingRemoval(n fsm.Node, reason string, due int64) Pending {
	return Pending{"remove node " + n.ID, reason, due, fsm.Cause{Code: "remove-node", Node: n.ID}}
}

// noDueTime is the DueMS of something that waits for a condition.
const noDueTime = 0

// Upcoming lists what will happen next and when, soonest first: backoffs, drains, the next
// scale-down, and the removal of dead or leaving nodes. Any node can compute it from its view.
// unable holds the nodes that are known to be unable to acknowledge writes. Without a majority no
// voter is removed, however long it has been dead.
func Upcoming(v *fsm.State, now int64, unable map[string]string) []Pending {
	out := append([]Pending{}, upcomingVolumes(v, now)...)
	out = append(out, upcomingReplicas(v, now)...)
	out = append(out, upcomingReboot(v.Reboot)...)
	for _, row := range v.Containers {
		if p, ok := upcomingRow(v, row, now); ok {
			out = append(out, p)
		}
	}

	sched := newScheduler(v)
	out = append(out, upcomingPortChanges(sched)...)
	out = append(out, upcomingNetworkChanges(v)...)
	for _, sv := range v.Services {
		if p, ok := upcomingScaleDown(sv, now); ok {
			out = append(out, p)
		}
		if p, ok := upcomingRollout(v, sv, sched, now); ok {
			out = append(out, p)
		}
	}

	for _, n := range v.Nodes {
		if p, ok := upcomingNode(v, n, now, unable); ok {
			out = append(out, p)
		}
	}

	slices.SortStableFunc(out, func(a, b Pending) int {
		return cmp.Or(cmp.Compare(a.DueMS, b.DueMS), cmp.Compare(a.What, b.What))
	})

	return out
}

// MarkLeaderless adjusts a list from Upcoming for a cluster without a leader, in which nothing has
// a due time.
func MarkLeaderless(list []Pending) []Pending {
	for i := range list {
		list[i].DueMS = noDueTime
		list[i].Reason = strings.TrimPrefix(list[i].Reason+"; waiting for a leader", "; ")
	}
	return list
}

func upcomingRow(v *fsm.State, row fsm.Container, now int64) (Pending, bool) {
	n, _ := v.Node(row.Node)
	sv, _ := v.Service(row.Service)
	switch {
	case row.Paused && n.Rebooting:
		return pendingRow("start", row, "", "when node "+n.ID+" has rebooted", noDueTime), true
	case row.Desired != fsm.Running && isDown(n.Status) && stopUnconfirmed(v, row):
		return pendingRow("stop", row, "", awaitsNodeReason(v, sv, row), noDueTime), true
	case row.Desired == fsm.Stopped && n.Impaired && !isDown(n.Status):
		return upcomingImpairedStop(v, sv, row, now), true
	case row.Desired == fsm.Stopped:
		return Pending{}, false // its node is about to stop it
	case row.Desired == fsm.Draining && row.NextNode != "":
		return pendingRow("restart", row, " on "+row.NextNode, row.Reason+"; sooner if no requests are in flight",
			max(0, row.DrainDeadline-now)), true
	case row.Desired == fsm.Draining:
		return pendingRow("stop", row, "", row.Reason+"; sooner if no requests are in flight",
			max(0, drainDeadline(v, row)-now)), true
	case !isDown(n.Status) && isAwaitingRestart(row):
		return upcomingRestart(v, sv, row, now), true
	case v.Degraded(row):
		return upcomingReplacement(v, sv, row, now), true
	case row.Health() == fsm.RowFailingRequests:
		return upcomingFailing(v, sv, row, now)
	case row.Status:
		return Pending{}, false
	case isDown(n.Status) && awaitsNodeReason(v, sv, row) != "":
		return pendingRow("relaunch", row, "", row.Reason, noDueTime), true
	case isDown(n.Status):
		return pendingRow("relaunch", row, "",
			"node "+row.Node+" is "+string(n.Status)+"; the container moves to a live node", noDueTime), true
	case row.Health() == fsm.RowBackingOff && now < row.RetryAt:
		return pendingRow("relaunch", row, "", row.Reason, row.RetryAt-now), true
	case row.Observed == fsm.Running:
		if left := row.Since + startLimit(v, row) - now; left > 0 {
			return pendingRow("relaunch", row, "", "unless it passes its health check first", left), true
		}
	}

	return Pending{}, false
}

// DrainRemainder describes what switching off a drained node would still interrupt or lose, or returns "".
func DrainRemainder(v *fsm.State, n fsm.Node) string {
	work := unfinishedWork(v, n.ID)
	rows := len(v.RowsOn(n.ID))
	old := oldCopiesOn(v, n.ID)
	switch {
	case work != "":
		return work
	case rows > 0:
		return containerCount(rows) + " left" + drainedDataSuffix(v, n.ID)
	case drainUnfinished(v, n):
		return "data is left" + drainedDataSuffix(v, n.ID)
	case len(old) > 0:
		return "the new owner has yet to confirm the data of " + joinNames(old)
	}
	return lastCopiesReason(v, n)
}

func upcomingNode(v *fsm.State, n fsm.Node, now int64, unable map[string]string) (Pending, bool) {
	rows := len(v.RowsOn(n.ID))
	inUse := nodeInUse(v, n)
	switch old := oldCopiesOn(v, n.ID); {
	case n.Rebooting:
	case n.Status == fsm.NodeDraining && !inUse && len(old) > 0:
		return pendingRemoval(n,
			"it is leaving; waiting for the new owner to confirm the data and for the old copy to be set aside: "+joinNames(old),
			noDueTime), true
	case n.Status == fsm.NodeDraining && !inUse && len(v.LastCopiesOn(n)) > 0:
		return pendingRemoval(n, "it is leaving; "+lastCopiesReason(v, n), noDueTime), true
	case n.Status == fsm.NodeDraining && !inUse && uploadsCheckpoint(v, n.ID):
		return pendingRemoval(n, "it is leaving; waiting for it to upload a checkpoint", noDueTime), true
	case n.Status == fsm.NodeDraining && !inUse && !majorityWithout(v, n.ID, unable):
		return pendingRemoval(n,
			"it is leaving, but remains a voter until a majority of the other nodes is healthy: "+
				"start or repair the unhealthy nodes, or run 'orchctl node rm' for those that are permanently lost", noDueTime), true
	case n.Status == fsm.NodeDraining:
		return pendingRemoval(n,
			fmt.Sprintf("it is leaving; %s left", containerCount(rows))+
				drainObstaclesSuffix(v, n.ID, now)+drainedDataSuffix(v, n.ID), noDueTime), true
	case n.DrainDeadline != 0 && drainUnfinished(v, n):
		return Pending{"move remaining containers off node " + n.ID,
			fmt.Sprintf("it is draining; %s left; after the deadline, containers move without waiting for a replacement", containerCount(rows)) +
				drainObstaclesSuffix(v, n.ID, now) + drainedDataSuffix(v, n.ID),
			max(0, n.DrainDeadline-now), fsm.Cause{Code: "drain-node", Node: n.ID}}, true
	case n.Status == fsm.NodeDead && !majorityWithout(v, n.ID, unable):
		return pendingRemoval(n,
			"it is dead, but remains a voter until a majority of the other nodes is healthy: start or repair the unhealthy nodes",
			noDueTime), true
	case n.Status == fsm.NodeDead && len(movableRows(v, n.ID)) > 0 && deadTooLong(n, now):
		return pendingRemoval(n,
			fmt.Sprintf("it has been dead for too long; containers that still respond and must be replaced first: %d",
				len(movableRows(v, n.ID)))+drainObstaclesSuffix(v, n.ID, now), noDueTime), true
	case n.Status == fsm.NodeDead && inUse && deadTooLong(n, now):
		return pendingRemoval(n, "it has data that a service is waiting for", noDueTime), true
	case n.Status == fsm.NodeDead:
		reason := "it is dead and will be removed as a voter unless it comes back"
		if n.DiedLeaving {
			reason = "it died while leaving; it will continue to leave if it comes back, and be removed as a voter if it does not"
		}
		return pendingRemoval(n, reason, max(0, n.Since+reapAfter.Milliseconds()-now)), true
	}

	return Pending{}, false
}

func containerCount(n int) string {
	if n == 1 {
		return "1 container"
	}
	return fmt.Sprintf("%d containers", n)
}

// majorityWithout reports whether a majority of the nodes other than id can acknowledge writes. A
// view does not say who is a voter, so every node counts as one.
func majorityWithout(v *fsm.State, id string, unable map[string]string) bool {
	total, alive := 0, 0
	for _, n := range v.Nodes {
		if n.ID == id || n.Status == fsm.NodeLeft {
			continue
		}
		total++
		if _, isUnable := unable[n.ID]; !isUnable && !isDown(n.Status) {
			alive++
		}
	}
	return fsm.Majority(alive, total)
}

// upcomingScaleDown finds the second at which a service will scale down if no more requests arrive.
func upcomingScaleDown(sv fsm.Service, now int64) (Pending, bool) {
	current := sv.Decision.Desired
	if sv.Manual != 0 || sv.Removing || sv.Stopped || current <= sv.Spec.Scale.Min {
		return Pending{}, false
	}
	if replicasForWindow(sv, now/1000-1) >= current {
		return Pending{}, false // the current load needs at least as many containers
	}
	for s := int64(1); s <= wholeSeconds(sv.Spec.Scale.Window)+wholeSeconds(sv.Spec.Scale.Cooldown)+1; s++ {
		if d := decideReplicas(sv, now+s*1000); d.Desired < current {
			return pendingService("scale", sv.Name, fmt.Sprintf(" from %d to %d", current, d.Desired),
				"load has dropped (cancelled if it rises again)", s*1000), true
		}
	}
	return Pending{}, false
}
