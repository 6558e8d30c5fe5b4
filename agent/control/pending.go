package control

import (
	"cmp"
	"fmt"
	"slices"

	"orch/fsm"
)

// Pending is something that will happen by itself. DueMS is 0 where it waits for
// something other than time; Reason says for what.
type Pending struct {
	What   string `json:"what"`
	Reason string `json:"reason"`
	DueMS  int64  `json:"due_in_ms"`
}

// noDueTime marks what no clock decides.
const noDueTime = 0

// Upcoming says what will happen next and when, as any node can tell from its
// view: back-offs, drains, the next scale-down, nodes that are dead or leave. What
// is due first stands first. unable are the nodes that can acknowledge nothing, as far
// as is known: without a majority no vote is taken, however long a node is dead.
func Upcoming(v *fsm.State, now int64, unable map[string]string) []Pending {
	out := append([]Pending{}, upcomingVolumes(v, now)...)
	for _, row := range v.Containers {
		if p, ok := upcomingRow(v, row, now); ok {
			out = append(out, p)
		}
	}
	sched := newScheduler(v)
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

// Stalled is what is upcoming while no leader can do it: no clock decides then.
func Stalled(list []Pending) []Pending {
	for i := range list {
		list[i].DueMS = noDueTime
		list[i].Reason = "waits for a leader; " + list[i].Reason
	}
	return list
}

func upcomingRow(v *fsm.State, row fsm.Container, now int64) (Pending, bool) {
	name := fmt.Sprintf("%s/%d", row.Service, row.Number)
	n, _ := v.Node(row.Node)
	sv, _ := v.Service(row.Service)
	switch {
	case row.Desired != fsm.Running && isDown(n.Status) && stopUnconfirmed(v, row):
		return Pending{"stop " + name, awaitsNode(v, sv, row), noDueTime}, true
	case row.Desired == fsm.Stopped:
		return Pending{}, false // its node is about to
	case row.Desired == fsm.Draining && row.NextNode != "":
		return Pending{"begin " + name + " anew on " + row.NextNode, row.Reason + "; at the latest, when requests are still in flight", max(0, row.DrainDeadline-now)}, true
	case row.Desired == fsm.Draining:
		return Pending{"stop " + name, row.Reason + "; at the latest, when requests are still in flight", max(0, row.DrainDeadline-now)}, true
	case row.Silent != 0 && !isDown(n.Status) && row.Observed == fsm.Running:
		return upcomingUnresponsive(sv, row, now), true
	case v.Degraded(row):
		return upcomingReplacement(v, sv, row, now), true
	case row.Status:
		return Pending{}, false
	case isDown(n.Status) && awaitsNode(v, sv, row) != "":
		return Pending{"relaunch " + name, row.Reason, noDueTime}, true
	case isDown(n.Status):
		return Pending{"relaunch " + name, "node " + row.Node + " is " + string(n.Status) + "; it goes to another node that is alive", noDueTime}, true
	case row.RetryAt > max(row.Since, now):
		return Pending{"relaunch " + name, row.Reason, row.RetryAt - now}, true
	case row.Observed == fsm.Running:
		if left := row.Since + startLimit(v, row) - now; left > 0 {
			return Pending{"relaunch " + name, "unless it answers its health API first", left}, true
		}
	}
	return Pending{}, false
}

func upcomingNode(v *fsm.State, n fsm.Node, now int64, unable map[string]string) (Pending, bool) {
	rows := len(v.RowsOn(n.ID))
	inUse := nodeInUse(v, n)
	switch old := oldCopiesOn(v, n.ID); {
	case n.Status == fsm.NodeDraining && !inUse && len(old) > 0:
		return Pending{"remove node " + n.ID, "it leaves when the new owner has confirmed the data and the old copy is set aside: " + joinNames(old), noDueTime}, true
	case n.Status == fsm.NodeDraining && !inUse && !majorityWithout(v, n.ID, unable):
		return Pending{"remove node " + n.ID, "it leaves, but its vote is needed until a majority of the others can acknowledge: start or mend those that can not, or 'orchctl remove' what is lost for good", noDueTime}, true
	case n.Status == fsm.NodeDraining:
		return Pending{"remove node " + n.ID, fmt.Sprintf("it leaves; %d of its containers are still to be moved elsewhere", rows) + drainObstaclesSuffix(v, n.ID, now) + drainedDataSuffix(v, n.ID), noDueTime}, true
	case n.DrainDeadline != 0 && inUse:
		return Pending{"move what is left off node " + n.ID, fmt.Sprintf("it is drained; %d of its containers are still to be moved, and then without waiting for a stand-in", rows) + drainObstaclesSuffix(v, n.ID, now) + drainedDataSuffix(v, n.ID), max(0, n.DrainDeadline-now)}, true
	case n.Status == fsm.NodeDead && !majorityWithout(v, n.ID, unable):
		return Pending{"remove node " + n.ID, "it is dead, and keeps its vote until a majority of the others can acknowledge: start or mend those that can not", noDueTime}, true
	case n.Status == fsm.NodeDead && len(movableRows(v, n.ID)) > 0 && deadTooLong(n, now):
		return Pending{"remove node " + n.ID, fmt.Sprintf("it has been dead for long; %d of its containers still answer and are to be made elsewhere first", len(movableRows(v, n.ID))) + drainObstaclesSuffix(v, n.ID, now), noDueTime}, true
	case n.Status == fsm.NodeDead && inUse && deadTooLong(n, now):
		return Pending{"remove node " + n.ID, "it has data that are waited for", noDueTime}, true
	case n.Status == fsm.NodeDead:
		why := "it is dead, and loses its vote unless it returns"
		if n.Leaves {
			why = "it was told to leave, and is dead: it goes on with that as soon as it returns, and loses its vote if it does not"
		}
		return Pending{"remove node " + n.ID, why, max(0, n.Since+reapAfter.Milliseconds()-now)}, true
	}
	return Pending{}, false
}

// majorityWithout says whether most of the nodes besides id can acknowledge, as far as a
// view can tell who has a vote.
func majorityWithout(v *fsm.State, id string, unable map[string]string) bool {
	all, alive := 0, 0
	for _, n := range v.Nodes {
		if n.ID == id || n.Status == fsm.NodeLeft {
			continue
		}
		all++
		if _, not := unable[n.ID]; !not && !isDown(n.Status) {
			alive++
		}
	}
	return fsm.Majority(alive, all)
}

// upcomingScaleDown finds the second at which a service will shrink if no request comes.
func upcomingScaleDown(sv fsm.Service, now int64) (Pending, bool) {
	current := sv.Decision.Desired
	if sv.Manual != 0 || sv.Removing || sv.Stopped || current <= sv.Spec.Scale.Min {
		return Pending{}, false
	}
	if replicasForWindow(sv, now/1000-1) >= current {
		return Pending{}, false // the requests that it has ask for no less
	}
	for s := int64(1); s <= wholeSeconds(sv.Spec.Scale.Window)+wholeSeconds(sv.Spec.Scale.Cooldown)+1; s++ {
		if d := decideReplicas(sv, now+s*1000); d.Desired < current {
			return Pending{
				What:   fmt.Sprintf("scale %s from %d to %d", sv.Name, current, d.Desired),
				Reason: "fewer requests, unless more come", DueMS: s * 1000,
			}, true
		}
	}
	return Pending{}, false
}
