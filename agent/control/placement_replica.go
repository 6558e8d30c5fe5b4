package control

import (
	"fmt"
	"maps"
	"slices"

	"orch/fsm"
	"orch/fsm/appspec"
)

// reserveReplicaNodes keeps room for the replicas that have no row on their node yet, because they
// are stopped or their volume is moving there.
func (sr *scheduler) reserveReplicaNodes(sv fsm.Service) {
	if !sr.view.Replicated(sv.Spec) {
		return
	}
	nodes := sr.view.ReplicaNodes(sv)
	for _, number := range slices.Sorted(maps.Keys(nodes)) {
		at := nodeService{nodes[number], sv.Name}
		if row, placed := sr.view.Container(sv.Name, number); !placed || targetNode(row) != at.node {
			sr.reserved[at] = append(sr.reserved[at], number)
		} else if _, counted := sr.rowsOnNode[at.node]; !counted {
			sr.serviceRows[at]++ // a replica may start with its data on a node that is not schedulable
		}
	}
}

// isFullFor is atNodeLimit for a replica. If it has a reservation, only those of lower numbers count.
func (sr *scheduler) isFullFor(at nodeService, number int) bool {
	if ahead := slices.Index(sr.reserved[at], number); ahead >= 0 {
		return sr.serviceRows[at]+ahead >= sr.maxPerNode[at.service]
	}
	return sr.atNodeLimit(at)
}

// releaseReservation is called when a replica is counted on its node.
func (sr *scheduler) releaseReservation(service string, number int) {
	for at, numbers := range sr.reserved {
		if at.service == service {
			sr.reserved[at] = slices.DeleteFunc(numbers, func(n int) bool { return n == number })
		}
	}
}

// mayRunWithData reports whether a container starts on the node of its data although the scheduler
// would not choose it. Replicas that share a node already may stay there, unless one of them only
// waits for a node with the same volume directory to return.
func (sr *scheduler) mayRunWithData(s placementRequest, owner fsm.Node, full bool) bool {
	if !sr.view.Replicated(s.spec) || s.standIn {
		return !full
	}
	sv, _ := sr.view.Service(s.spec.Name)
	if _, placed := sr.view.Container(sv.Name, s.number); !placed && stopsForDrain(sr.view, sv, owner) {
		return false
	}
	if !full {
		return true
	}
	return s.spec.Scale.PerNode == 0 && !slices.ContainsFunc(owner.SharedWith(), func(id string) bool {
		n, _ := sr.view.Node(id)
		return !schedulable(n)
	})
}

// needsRoom reports whether a volume's move counts against a service's limit on the target. That of
// a replica which was scaled away must not keep its node from leaving.
func needsRoom(v *fsm.State, r fsm.VolumeRecord, service string) bool {
	sv, _ := v.Service(service)
	owner, _ := v.Node(r.Node)
	_, replica, _ := appspec.ParseVolumeKey(r.Key)
	return !v.Replicated(sv.Spec) || replica <= sv.Decision.Desired || !owner.LeaveRequested()
}

// scaledDownNodes returns the nodes that have the volume of a replica which a service does not want
// now. Scaling up would start that replica there.
func scaledDownNodes(v *fsm.State, services []string) (nodes []string) {
	for _, name := range services {
		sv, _ := v.Service(name)
		if !v.Replicated(sv.Spec) {
			continue
		}
		for _, r := range v.Volumes {
			_, replica, _ := appspec.ParseVolumeKey(r.Key)
			if _, mounts := sv.Spec.Volume(r.Name()); mounts && replica > sv.Decision.Desired {
				nodes = append(nodes, r.Node)
			}
		}
	}
	return nodes
}

// dataGone reports whether the data of a volume are known to be gone, and not just unreachable.
func dataGone(v *fsm.State, r fsm.VolumeRecord) bool {
	n, member := v.Node(r.Node)
	removed := r.Node != "" && (!member || n.Status == fsm.NodeLeft) && sharedStoragePeer(v, r.Node) == ""
	reportedMissing := r.Missing && nodeRunning(n)
	return (removed || reportedMissing) && !r.Outdated
}

// NodeForEmptyReplica returns a node on which a replica whose volume is gone can start again, or
// "". It avoids nodes that have an older directory of that name.
func NodeForEmptyReplica(v *fsm.State, r fsm.VolumeRecord) string {
	if r.Scope() != appspec.ScopeReplica {
		return ""
	}
	for _, other := range append([]fsm.VolumeRecord{r}, v.VolumeGroup(r.Key)...) {
		if n, _ := v.Node(other.Node); schedulable(n) {
			return n.ID
		}
	}
	return newScheduler(v).moveTarget(r)
}

// emptyReplicaObstacle returns why a volume that is gone is not replaced although it has
// if_lost: begin, or "". The other replicas must be there to copy the data from.
func emptyReplicaObstacle(v *fsm.State, sv fsm.Service, r fsm.VolumeRecord) string {
	_, replica, _ := appspec.ParseVolumeKey(r.Key)
	peers := 0
	for number := 1; number <= sv.Decision.Desired; number++ {
		if number == replica {
			continue
		}
		if reason := v.ReplicaDown(sv, number); reason != "" {
			return fmt.Sprintf("%s/%d %s", sv.Name, number, reason)
		}
		if peer, _ := v.Volume(appspec.VolumeKey(r.Name(), number)); replicaHasData(v, peer) {
			peers++
		}
	}

	switch {
	case peers == 0:
		return "no other replica has data"
	case NodeForEmptyReplica(v, r) == "":
		return noRoomReason(v, sv.Spec)
	}

	return ""
}

// replicaHasData reports whether a replica has had data, and its node has last found its volume not empty.
func replicaHasData(v *fsm.State, r fsm.VolumeRecord) bool {
	return v.ReplicaHadData(r.Key) && r.State == fsm.VolumeReady &&
		slices.ContainsFunc(v.DirectoriesOf(r.Key), func(dir fsm.VolumeDirectory) bool { return dir.Node == r.Node && !dir.Empty })
}

// beginsEmpty returns a service whose wanted replica has lost a volume, if all its users declare
// if_lost: begin.
func beginsEmpty(v *fsm.State, r fsm.VolumeRecord) (owner fsm.Service, ok bool) {
	if r.Scope() != appspec.ScopeReplica || r.Moving() || !dataGone(v, r) {
		return owner, false
	}
	_, replica, _ := appspec.ParseVolumeKey(r.Key)
	for _, user := range v.VolumeUsers(r.Name()) {
		sv, _ := v.Service(user)
		if volume, _ := sv.Spec.Volume(r.Name()); !volume.BeginsEmpty() {
			return owner, false
		}
		wantsReplica := !sv.Removing && !sv.Stopped && replica <= sv.Decision.Desired
		if !ok && v.Replicated(sv.Spec) && wantsReplica {
			owner, ok = sv, true
		}
	}
	return owner, ok
}

// planEmptyReplica gives one replica with if_lost: begin an empty volume for the one that is gone.
func planEmptyReplica(v *fsm.State) []Action {
	for _, r := range v.Volumes {
		if sv, ok := beginsEmpty(v, r); ok && emptyReplicaObstacle(v, sv, r) == "" {
			const reason = "its data are gone, and it has if_lost: begin"
			return []Action{{fsm.MoveVolume{Key: r.Key, Seen: r.Index, To: NodeForEmptyReplica(v, r), Abandon: true, Reason: reason}, reason}}
		}
	}
	return nil
}

// noRoomReason explains why no node can take a replica.
func noRoomReason(v *fsm.State, spec appspec.Spec) string {
	if !slices.ContainsFunc(v.Nodes, func(n fsm.Node) bool { return isEligible(spec, n) }) {
		return noNodeReason(v, spec)
	}
	return fmt.Sprintf("every eligible node has a replica of %s already: add a node, or allow more on each with scale.per_node: %d",
		spec.Name, v.NodeLimit(spec)+1)
}
