package control

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"orch/fsm"
	"orch/fsm/appspec"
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
	case !isDown(n.Status) && isAwaitingRestart(row) && !sv.SpecOf(row).LimitsRestarts():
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

// upcomingReplicas lists the replicas that wait to be started, stopped or given an empty volume.
func upcomingReplicas(v *fsm.State, now int64) (out []Pending) {
	for _, r := range v.Volumes {
		if sv, ok := beginsEmpty(v, r); ok {
			reason := "its data are gone, and it has if_lost: begin"
			if obstacle := emptyReplicaObstacle(v, sv, r); obstacle != "" {
				reason += "; waiting: " + obstacle
			}
			out = append(out, pendingVolume("replace", r.Key, " with an empty one", reason, noDueTime))
		}
	}

	for _, sv := range v.Services {
		if !v.Replicated(sv.Spec) || sv.Removing || sv.Stopped {
			continue
		}

		s, sched := replicaSetOf(v, sv, optionalMoves{}, now), newScheduler(v)
		for _, number := range s.freeNumbers() {
			if reason := sched.unplacedReason(sv, number); reason != "" {
				row := fsm.Container{Service: sv.Name, Number: number}
				out = append(out, pendingRow("start", row, "", reason, noDueTime))
			}
		}

		for _, row := range s.extra {
			if other := s.stopObstacle(v, row, now); other != "" && row.Desired == fsm.Running {
				out = append(out, pendingRow("stop", row, "", waitsForReplica(other), noDueTime))
			}
		}
	}

	return out
}

func waitsForReplica(other string) string { return "replicas stop one at a time, and " + other }

// unplacedReason returns why no node takes a replica, or "". startObstacle explains those that wait
// for their data.
func (sr *scheduler) unplacedReason(sv fsm.Service, number int) string {
	if _, ok := sr.nodeFor(placementRequest{spec: sv.Spec, number: number}); ok || volumeObstacle(sr.view, sv.Spec, number) != "" {
		return ""
	}
	r, _ := sr.view.ReplicaVolume(sv.Spec, number)
	owner, _ := sr.view.Node(r.Node)
	if r.Node != "" && !nodeRunning(owner) {
		return ""
	}
	for _, id := range append([]string{r.Node}, owner.SharedWith()...) {
		if n, _ := sr.view.Node(id); stopsForDrain(sr.view, sv, n) {
			return fmt.Sprintf("it is stopped while node %s is drained, and keeps its volume: run 'orchctl node undrain %[1]s'", id)
		}
	}
	return noRoomReason(sr.view, sv.Spec)
}

// replicaRolloutObstacle returns what the update of the next replica waits for, or "".
func (s replicaSet) replicaRolloutObstacle(v *fsm.State, now int64) string {
	if !s.replicated {
		return ""
	}
	next := slices.DeleteFunc(slices.Clone(s.kept), func(row fsm.Container) bool { return row.Build == s.service.Newest().Build })
	sortReplicas(v, s.service, next)
	if len(next) == 0 || s.renewing > 0 {
		return ""
	}
	if other := cmp.Or(s.stopObstacle(v, next[0], now), v.ReplicaOut(s.service, 0)); other != "" {
		return waitsForReplica(other)
	}
	return ""
}

// replicaDrainObstacle returns what keeps a replica on a node that is drained or leaving, or "".
func replicaDrainObstacle(v *fsm.State, sv fsm.Service, node string, now int64) string {
	n, _ := v.Node(node)
	if !n.Drained() || !nodeRunning(n) {
		return ""
	}

	s := replicaSetOf(v, sv, optionalMoves{}, now)
	for _, row := range s.kept {
		if row.Node != node || row.Desired != fsm.Running {
			continue
		}

		r, _ := v.ReplicaVolume(sv.Spec, row.Number)
		stuck := s.isBlocked(row) || (sharedStoragePeer(v, node) == "" && lacksMoveTarget(v, r))
		other := s.stopObstacle(v, row, now)
		if stuck && other == "" {
			other = s.movingReplica(v)
		}

		switch {
		case stuck && !stopsForDrain(v, sv, n):
			return fmt.Sprintf("%s/%d cannot move: %s", sv.Name, row.Number, noRoomReason(v, sv.Spec))
		case other != "":
			return fmt.Sprintf("%s/%d keeps running: %s", sv.Name, row.Number, waitsForReplica(other))
		}
	}

	return ""
}

// StatusNotes returns the notes of a status on where containers are placed.
func StatusNotes(v *fsm.State) []fsm.CodedNote { return append(replicaNotes(v), memoryNotes(v)...) }

// replicaNotes reports the replicas that share a node although their service does not ask for that.
func replicaNotes(v *fsm.State) (notes []fsm.CodedNote) {
	for _, sv := range v.Services {
		if !v.Replicated(sv.Spec) || sv.Spec.Scale.PerNode != 0 || sv.Removing {
			continue
		}

		nodes, first := v.ReplicaNodes(sv), map[string]int{}
		for _, number := range slices.Sorted(maps.Keys(nodes)) {
			r, _ := v.ReplicaVolume(sv.Spec, number)
			if _, placed := v.Container(sv.Name, number); !placed {
				continue
			}

			if other, taken := first[nodes[number]]; taken {
				notes = append(notes, fsm.CodedNote{Code: "replicas-share-node",
					Subjects: []fsm.Cause{{Service: sv.Name, Volume: r.Key}},
					Message: fmt.Sprintf("service %s: replicas %d and %d are both on %s, and would be lost together: "+
						"run 'orchctl volume move %s NODE', or accept it with scale.per_node",
						sv.Name, other, number, nodes[number], r.Key)})
			}
			first[nodes[number]] = cmp.Or(first[nodes[number]], number)
		}
	}

	return notes
}

// upcomingVolumes lists volume moves and the services that are waiting for a volume.
func upcomingVolumes(v *fsm.State, now int64) (out []Pending) {
	out = upcomingRestores(v, now)
	split := splitVolumes(v)
	for _, r := range v.Volumes {
		owner, _ := v.Node(r.Node)
		awaitsMove := owner.Drained() || (split[r.Key] && r.Failure.Count > 0)
		switch {
		case r.Moving():
			reason := v.MoveProgress(r)
			obstacle := cmp.Or(freezeObstacle(v, r.Move), stoppingWorker(v, moveRows(v, r.Move)))
			if r.Move.Phase == fsm.MoveCopied && obstacle != "" {
				reason += "; waiting: " + obstacle
			}
			out = append(out, pendingVolume("move", r.Key, " from "+r.Node+" to "+r.Move.To, reason, noDueTime))
		case staysDuringDrain(v, r):
		case nodeRunning(owner) && (!r.Missing || r.Outdated) && awaitsMove:
			out = append(out, upcomingMove(v, r, now))
		}
	}

	for _, sv := range v.Services {
		if reason := startObstacle(v, sv); reason != "" {
			out = append(out, pendingService("start", sv.Name, "", reason, noDueTime))
		}
	}

	return out
}

// upcomingMove explains why a volume that has to move is not moving.
func upcomingMove(v *fsm.State, r fsm.VolumeRecord, now int64) Pending {
	p := pendingVolume("move", r.Key, " off node "+r.Node,
		"its containers keep running there until it has been copied", noDueTime)
	switch err := checkCopyable(v, r); {
	case err != nil:
		p.Reason += "; " + err.Error()
	case r.Failure.Count > 0:
		p.Reason += fmt.Sprintf("; the move to %s failed: %s", r.Failure.To, r.Failure.Reason)
		p.DueMS = max(0, moveRetryAt(r)-now)
	case sharedStoragePeer(v, r.Node) == "" && newScheduler(v).moveTarget(r) == "":
		p.Reason += "; no other node can take it: " +
			"the target must be alive, not drained, and satisfy nodes: and scale.per_node of each service that uses it"
	}
	return p
}

// startObstacle returns why a service's volumes keep one of its containers from starting, or "".
func startObstacle(v *fsm.State, sv fsm.Service) string {
	if len(sv.Spec.Volumes) == 0 || sv.Removing || sv.Stopped {
		return ""
	}
	if _, reason := formerNodes(v, sv); reason != "" {
		return reason
	}

	rows := v.Rows(sv.Name)
	for number := 1; number <= max(1, sv.Decision.Desired); number++ {
		if slices.ContainsFunc(rows, func(row fsm.Container) bool {
			return row.Build == sv.Newest().Build && (row.Number == number || !sv.Spec.HasScope(appspec.ScopeReplica))
		}) {
			continue
		}
		if reason := volumeObstacle(v, sv.Spec, number); reason != "" {
			return reason
		}

		for _, r := range v.VolumesOf(sv.Spec, number) {
			if n, member := v.Node(r.Node); r.Node != "" && (!member || isDown(n.Status)) && sharedStoragePeer(v, r.Node) == "" {
				return fmt.Sprintf("volume %s is on node %s, which is down: start that node, %s", r.Key, r.Node, v.LostVolumeRemedy(r.Key))
			}
		}
	}

	return ""
}

// DrainedData describes what happens to the data on a node that is drained or leaving.
func DrainedData(v *fsm.State, node string) string {
	return strings.TrimPrefix(drainedDataSuffix(v, node), "; ")
}

// drainedDataSuffix formats DrainedData for appending to a message.
func drainedDataSuffix(v *fsm.State, node string) string {
	var keys, staying, pinned []string
	var leftBehind string
	for _, r := range volumesOwnedBy(v, node) {
		if staysDuringDrain(v, r) {
			staying = append(staying, r.Key)
		} else {
			keys = append(keys, r.Key)
		}
	}

	for _, row := range v.RowsOn(node) {
		sv, _ := v.Service(row.Service)
		switch {
		case len(v.RowVolumes(row)) > 0, isPinnedByImageData(v, row):
		case !isEvicted(v, sv, row):
			pinned = append(pinned, fmt.Sprintf("%s/%d (volume %s)", row.Service, row.Number, pinningVolume(v, sv, row)))
		case sharedStoragePeer(v, node) == "" && leftBehind == "":
			leftBehind = dataLeftBehindSuffix(v, sv.SpecOf(row), node)
		}
	}

	n, _ := v.Node(node)
	for _, service := range stoppedServicesOn(v, n) {
		pinned = append(pinned, service+" (stopped)")
	}

	text := ""
	switch {
	case len(keys) == 0 || sharedStoragePeer(v, node) != "":
	case isDown(n.Status):
		text = fmt.Sprintf("; volumes cannot be copied until the node is back: %s", joinNames(keys))
	default:
		text = fmt.Sprintf("; volumes are copied first, regardless of the deadline, and their services pause briefly: %s", joinNames(keys))
	}

	if len(staying) > 0 {
		text += "; no other node can take these replicas, so they stop until the undrain and keep their volumes: " + joinNames(staying)
	}
	if len(pinned) > 0 {
		fix := fmt.Sprintf("apply scope: cluster to move the data too, or leave it behind with 'orchctl node drain %s --abandon-data'", node)
		if v.AtLevel() < fsm.VolumeLevel {
			fix = "volumes move after 'orchctl upgrade --finish'; if_lost: begin leaves them behind"
		}
		text += fmt.Sprintf("; kept in place with data that cannot move: %s: %s", joinNames(pinned), fix)
	}

	return text + pinnedImageDataSuffix(v, node) + leftBehind
}

// maxListed is the maximum number of names in a message.
const maxListed = 8

func joinNames(names []string) string {
	names = slices.Sorted(slices.Values(names))
	if len(names) > maxListed {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:maxListed], ", "), len(names)-maxListed)
	}
	return strings.Join(names, ", ")
}
