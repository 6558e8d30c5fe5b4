package control

import (
	"cmp"
	"slices"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

const (
	// standbyNodePatience is how long a node that is down keeps its standby copies. A reboot should
	// not cause a full copy to another node.
	standbyNodePatience = 5 * time.Minute
	// maxTargetFailures is the number of failed copies in a row after which another node is tried.
	maxTargetFailures = 3
)

// standbyTarget returns the node that gets the next copy of a group of volumes, or "" if the copy
// has to wait. The node of the last copy is kept while it is suitable, because it needs only the
// changes. The source's own disk is used only if the cluster has no other location.
func standbyTarget(v *fsm.State, group []string, from string, now int64) string {
	b := leadingRecord(v, group)
	shutsDown := func(node string) bool { return isRebooting(v, node) && v.Reboot.Phase != fsm.RebootDraining }
	if shutsDown(from) || shutsDown(b.Standby.Node) {
		return ""
	}

	candidates := slices.DeleteFunc(slices.Clone(v.Nodes), func(n fsm.Node) bool {
		return n.Status == fsm.NodeLeft || v.SameLocation(from, n.ID)
	})
	if len(candidates) == 0 {
		if last, _ := v.Node(b.Standby.Node); nodeRunning(last) && !last.Drained() {
			return last.ID
		}
		return from
	}

	if i := slices.IndexFunc(candidates, func(n fsm.Node) bool { return n.ID == b.Standby.Node }); i >= 0 && !b.Requested {
		_, volume, _ := v.BackupOwner(group[0])
		patience := min(standbyNodePatience, volume.Backup.Interval())
		if last := candidates[i]; last.Status == fsm.NodeDead && !last.Drained() && now-last.Since < patience.Milliseconds() {
			return ""
		}
	}

	if candidates = slices.DeleteFunc(candidates, func(n fsm.Node) bool { return !nodeRunning(n) || shutsDown(n.ID) }); len(candidates) == 0 {
		return ""
	}

	source, _ := v.Node(from)
	users, copies := standbyUsers(v, group), standbyCounts(v)

	// Each entry is a reason to avoid a node, the most important first.
	drawbacks := func(n fsm.Node) []bool {
		return []bool{
			b.CopyFailure.Count >= maxTargetFailures && n.ID == b.FailedOn,
			n.Drained(),
			slices.ContainsFunc(users, func(s appspec.Spec) bool { return !n.Matches(s) }),
			n.ID != b.Standby.Node,
			n.Impaired,
			n.ID != b.FailedOn, // it has a part of the copy
			n.Zone() == source.Zone(),
			hasOtherReplica(v, group, n.ID),
		}
	}

	return slices.MinFunc(candidates, func(x, y fsm.Node) int {
		return cmp.Or(slices.CompareFunc(drawbacks(x), drawbacks(y), compareBool), cmp.Compare(copies[x.ID], copies[y.ID]), cmp.Compare(x.ID, y.ID))
	}).ID
}

// leadingRecord returns the record of a group with the newest copy, which is marked as requested if
// any of them is, also by a checkpoint.
func leadingRecord(v *fsm.State, group []string) (leading fsm.BackupRecord) {
	requested := false
	for i, key := range group {
		b, _ := v.BackupRecord(key)
		_, _, forCheckpoint := v.AwaitingCheckpoint(key)
		requested = requested || b.Requested || forCheckpoint
		if i == 0 || b.Standby.ID > leading.Standby.ID {
			leading = b
		}
	}
	leading.Requested = requested
	return leading
}

func standbyUsers(v *fsm.State, group []string) (specs []appspec.Spec) {
	for _, key := range group {
		name, _, _ := appspec.ParseVolumeKey(key)
		for _, user := range v.VolumeUsers(name) {
			sv, _ := v.Service(user)
			specs = append(specs, sv.Spec)
		}
	}
	return specs
}

// standbyCounts returns the number of copies that each node has or is receiving.
func standbyCounts(v *fsm.State) map[string]int {
	counts := map[string]int{}
	for _, b := range v.Backups {
		counts[cmp.Or(b.Run.To, b.Standby.Node)]++
	}
	return counts
}

// hasOtherReplica reports whether a node has a replica of one of the volumes. A restored replica
// could not run there.
func hasOtherReplica(v *fsm.State, group []string, node string) bool {
	return slices.ContainsFunc(v.Volumes, func(r fsm.VolumeRecord) bool {
		return r.Node == node && slices.ContainsFunc(group, func(key string) bool {
			name, _, _ := appspec.ParseVolumeKey(key)
			return r.Name() == name
		})
	})
}
