package control

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"orch/fsm"
)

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
