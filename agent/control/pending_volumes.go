package control

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"orch/fsm"
	"orch/fsm/appspec"
)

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
		case len(v.RowVolumes(row)) > 0:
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

	return text + leftBehind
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
