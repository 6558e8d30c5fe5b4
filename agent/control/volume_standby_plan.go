package control

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"orch/agent/lib/backoff"
	"orch/fsm"
	"orch/fsm/appspec"
)

const (
	// maxPause is how long containers may be paused for the last round of a standby copy.
	maxPause = 30 * time.Second
	// confirmMargin is how long the leader waits after a freeze's deadline for the source's report,
	// which has the better reason.
	confirmMargin = 5 * time.Second
	// minStandbyRetry is the wait after a failed copy. It doubles, up to the volume's interval.
	minStandbyRetry = 10 * time.Second
	// maxCopiesPerNode limits the copies that a node sends at once. With two, a long first copy does
	// not hold up all others.
	maxCopiesPerNode = 2
	// takeoverGrace is how long a standby copy outlives its backup key. The services of a file are
	// applied one by one, and the key may be moving to another.
	takeoverGrace = 10 * time.Second
)

// planStandby advances the copies in progress, and starts the one that has been due longest. The
// next pass, which follows at once, starts the next.
func planStandby(v *fsm.State, now int64) (plan []Action) {
	keys, plan := v.BackupKeys(), planCheckpointTimeouts(v, now)
	sending, advanced := map[string]int{}, map[uint64]bool{}
	for _, b := range v.Backups {
		switch {
		case b.Run.ID != 0 && !advanced[b.Run.ID]:
			advanced[b.Run.ID] = true
			if b.Run.Of == "" { // previews have a limit of their own
				sending[b.Run.From]++
			}
			plan = append(plan, advanceStandby(v, b.Run, now)...)
		case b.Run.ID == 0 && b.Standby.ID != 0 && !slices.Contains(keys, b.Key) && isStandbyUnwanted(v, b, now):
			plan = append(plan, Action{fsm.DropStandby{Key: b.Key, ID: b.Standby.ID}, "the volume no longer has a backup"})
		}
	}

	var next fsm.BeginStandby
	earliest := now + 1
	for _, key := range withCheckpointKeys(v, keys) {
		from, err := v.StandbySource(key)
		if b, _ := v.BackupRecord(key); err != nil || b.Run.ID != 0 || sending[from] >= maxCopiesPerNode {
			continue
		}

		group, _ := v.StandbyGroup(key)
		urgent := checkpointWaits(v, key, now)
		if !mayCopyGroup(v, key, group, urgent, now) {
			continue
		}

		to := standbyTarget(v, group, from, now)
		c, due := fsm.BeginStandby{Key: key, Seen: v.Applied, To: to}, standbyDueAt(v, key, to)
		if urgent {
			c.ForCheckpoint, due = !backupWaits(v, group, to, now), 0
		}
		if to != "" && due < earliest {
			next, earliest = c, due
		}
	}

	if next.Key != "" {
		plan = append(plan, Action{next, "a standby copy is due"})
	}

	return limitActions(append(plan, planPreviewCopies(v, now)...))
}

// isStandbyUnwanted reports whether a service goes on using a volume without the backup that the
// copy was made for. While the volume's data cannot be reached, the copy may be all that is left.
func isStandbyUnwanted(v *fsm.State, b fsm.BackupRecord, now int64) bool {
	if v.HoldsCheckpoint(b.Standby.Node, b.Key) || v.CopiedOnlyForCheckpoint(b.Key) {
		return false
	}

	name, _, _ := appspec.ParseVolumeKey(b.Key)
	if _, _, declared := v.BackupOwner(b.Key); declared { // a dump has replaced copies of the replicas, or the reverse
		successor, _ := v.BackupRecord(v.BackupKey(appspec.VolumeKey(name, 1)))
		return successor.Standby.ID > b.Standby.ID
	}

	stillMounted := false // and not only by a container that is about to be replaced
	for _, sv := range v.Services {
		x, mounts := sv.Spec.Volume(name)
		stillMounted = stillMounted || mounts
		if x.Backup != nil { // it is being removed, and its backup outlives it
			return false
		}
		if mounts && now-sv.Newest().At < takeoverGrace.Milliseconds() {
			return false
		}
	}

	return stillMounted && slices.ContainsFunc(v.Volumes, func(r fsm.VolumeRecord) bool {
		return (r.Key == b.Key || r.Name() == b.Key) && isServingData(v, r)
	})
}

// isServingData reports whether the data of a volume can be reached and a healthy container uses it.
func isServingData(v *fsm.State, r fsm.VolumeRecord) bool {
	owner, _ := v.Node(r.Node)
	_, restoring := v.RestoreOf(r.Key)
	intact := r.State == fsm.VolumeReady && !r.Missing && !restoring
	return intact && nodeRunning(owner) && countHealthy(v.VolumeRows(r.Key)) > 0
}

// mayCopyGroup reports whether a volume and the rest of its group can be copied now. An urgent copy,
// for which a checkpoint waits, does not wait for a rolling update.
func mayCopyGroup(v *fsm.State, key string, group []string, urgent bool, now int64) bool {
	blocked := slices.ContainsFunc(group, func(member string) bool { return !canBeginStandby(v, member, urgent) })
	if blocked || dumpAwaitsPreview(v, key) {
		return false
	}
	return urgent || !awaitsRollout(v, key, now)
}

// canBeginStandby reports whether a volume can be copied now. A container that is starting for the
// first time may be initializing the data, and a freeze would use up its start deadline. That
// does not count if a user or a checkpoint waits.
func canBeginStandby(v *fsm.State, key string, forCheckpoint bool) bool {
	b, _ := v.BackupRecord(key)
	if _, err := v.StandbySource(key); err != nil || b.Run.ID != 0 {
		return false
	}
	return b.Requested || forCheckpoint || !slices.ContainsFunc(v.VolumeRows(key), func(row fsm.Container) bool {
		active := row.Desired == fsm.Running && row.Observed != fsm.Stopped
		firstStart := !row.Proven && !row.Status && row.Failures == 0
		return active && firstStart && !specOf(v, row).RunOnce
	})
}

// awaitsRollout reports whether a scheduled copy has to wait, because stopping its containers would
// restart the timers that decide a rolling update. It waits no longer than those timers run.
func awaitsRollout(v *fsm.State, key string, now int64) bool {
	group, method := v.StandbyGroup(key)
	if b, _ := v.BackupRecord(key); b.Requested || method != appspec.QuiesceStop {
		return false
	}
	for _, member := range group {
		for _, user := range v.VolumeRows(member) {
			sv, _ := v.Service(user.Service)
			newest, limit := sv.Newest(), time.Duration(sv.Spec.Rollout.HealthyWithin)+sv.Spec.SteadyFor()
			if newest.Outcome != fsm.Good && slices.ContainsFunc(v.Rows(sv.Name), func(row fsm.Container) bool {
				return row.Build == newest.Build && now-row.Began <= limit.Milliseconds()
			}) {
				return true
			}
		}
	}
	return false
}

func specOf(v *fsm.State, row fsm.Container) appspec.Spec {
	sv, _ := v.Service(row.Service)
	return sv.SpecOf(row)
}

// standbyDueAt returns the time (ms) at which the next copy of a volume to a node is due.
func standbyDueAt(v *fsm.State, key, to string) int64 {
	b, _ := v.BackupRecord(key)
	if b.Requested {
		return 0
	}
	if v.CopiedOnlyForCheckpoint(key) {
		return math.MaxInt64 // it has no schedule
	}

	r, _ := v.Volume(key)
	_, volume, _ := v.BackupOwner(key)
	every, last := volume.Backup.Interval(), b.Standby
	targetLacksCopy := last.Node != to || last.Missing
	methodChanged := last.Dump != (volume.Backup.Method() == appspec.StandbyDump)
	epochChanged := !last.Dump && last.Epoch != r.Epoch

	switch {
	case b.CopyFailure.Count > 0:
		return b.CopyFailure.At + backoff.Doubled(minStandbyRetry, b.CopyFailure.Count-1, every).Milliseconds()
	case targetLacksCopy || methodChanged || epochChanged || b.NeedsRepairCopy(), hasDeletedBackup(b):
		return last.At
	case last.ScheduledID != 0:
		return last.ScheduledAt + every.Milliseconds()
	}

	// However long a freeze takes, the service gets half of the interval to run.
	return last.At + max(every.Milliseconds(), last.FreezeMS+every.Milliseconds()/2)
}

// hasDeletedBackup reports whether a read-back has recorded a backup as failed after it was stored. Each copy is
// stored only once, so that takes a new copy. Damage alone does not: a new backup would share it.
func hasDeletedBackup(b fsm.BackupRecord) bool {
	return b.History.ReadBack.Damage.Count > 0 && b.History.Failure.Count > 0 && !b.AwaitsUpload()
}

// advanceStandby aborts a copy that cannot succeed, and starts its freeze once the target is ready.
func advanceStandby(v *fsm.State, run fsm.StandbyRun, now int64) []Action {
	if reason := standbyAbortReason(v, run, now); reason != "" {
		return []Action{{fsm.AbortStandby{ID: run.ID, Reason: reason, Code: fsm.CauseOther}, reason}}
	}
	if run.Phase == fsm.StandbyCopied && standbyFreezeObstacle(v, run) == "" {
		deadline := now + freezeLimit(v, run).Milliseconds()
		freeze := Action{fsm.FreezeStandby{ID: run.ID, Deadline: deadline}, "little is left to copy"}
		return freezeAfterWorkers(v, rowsStoppedByCopy(v, run), "its volume is copied", freeze)
	}
	return nil
}

// rowsStoppedByCopy returns the rows that the freeze of a copy stops. Only quiesce: stop has any.
func rowsStoppedByCopy(v *fsm.State, run fsm.StandbyRun) (rows []fsm.Container) {
	if run.Method != appspec.QuiesceStop {
		return nil
	}
	for _, b := range v.StandbyRunOf(run.ID) {
		rows = append(rows, v.VolumeRows(b.SourceKey())...)
	}
	return rows
}

func standbyAbortReason(v *fsm.State, run fsm.StandbyRun, now int64) string {
	for _, id := range []string{run.To, run.From} {
		if n, _ := v.Node(id); !nodeRunning(n) && (id == run.To || run.Phase != fsm.StandbySyncing) {
			return fmt.Sprintf("node %s is down", id)
		}
	}

	if reason := stuckWorker(v, rowsStoppedByCopy(v, run), now); reason != "" && run.Phase == fsm.StandbyCopied {
		return reason
	}

	switch {
	case run.Phase == fsm.StandbyFrozen && now >= run.Deadline+confirmMargin.Milliseconds():
		return fmt.Sprintf("the last round did not finish within %s", appspec.FormatDuration((time.Duration(run.Deadline-run.At) * time.Millisecond).Round(time.Second)))
	case run.Phase == fsm.StandbyFrozen || now-run.Since < copyStallTimeout.Milliseconds():
		return ""
	case run.Phase == fsm.StandbyCopied && standbyFreezeObstacle(v, run) != "":
		return fmt.Sprintf("waited for %s: %s", appspec.FormatDuration(copyStallTimeout), standbyFreezeObstacle(v, run))
	}
	return fmt.Sprintf("node %s has reported no progress for %s", run.To, appspec.FormatDuration(copyStallTimeout))
}

// standbyFreezeObstacle returns why the containers of a copy cannot be frozen yet, or "".
func standbyFreezeObstacle(v *fsm.State, run fsm.StandbyRun) string {
	if key := v.FrozenSibling(run.ID); key != "" {
		return fmt.Sprintf("volume %s of the same service is frozen", key)
	}
	if key := startingDump(v, run); key != "" {
		return fmt.Sprintf("the dump of volume %s is starting", key)
	}
	if run.Method != appspec.QuiesceStop {
		return ""
	}

	for _, b := range v.StandbyRunOf(run.ID) {
		if other := replicaStopObstacle(v, v.VolumeRows(b.SourceKey())); other != "" {
			return waitsForReplica(other)
		}
		if service := v.VolumeTask(b.SourceKey()); service != "" {
			return fmt.Sprintf("the before command of %s is running", service)
		}
		if job, _ := v.VolumeJob(b.SourceKey()); job != "" {
			return fmt.Sprintf("job %s is running", job)
		}

		for _, row := range v.VolumeRows(b.SourceKey()) {
			if specOf(v, row).RunOnce && row.Observed != fsm.Stopped {
				return fmt.Sprintf("%s/%d has not completed", row.Service, row.Number)
			}
		}
	}

	return ""
}

// freezeLimit returns how long the freeze of a copy may take, including the stop of its containers.
func freezeLimit(v *fsm.State, run fsm.StandbyRun) time.Duration {
	if run.Method != appspec.QuiesceStop {
		return maxPause
	}
	var stop time.Duration
	for _, row := range rowsStoppedByCopy(v, run) {
		sv, _ := v.Service(row.Service)
		stop = max(stop, sv.SpecOf(row).PauseDrain()+sv.GraceOf(row))
	}
	return stop + finalStallTimeout
}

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

// planPreviewCopies starts the copy that a preview has waited for longest. A node sends one at a time,
// and a preview receives one at a time. From there on it is a standby copy like any other.
func planPreviewCopies(v *fsm.State, now int64) []Action {
	sending, receiving := map[string]bool{}, map[string]bool{}
	for _, b := range v.Backups {
		if b.Run.Of != "" {
			r, _ := v.Volume(b.Key)
			sending[b.Run.From], receiving[r.Project] = true, true
		}
	}

	var next fsm.VolumeRecord
	for _, r := range v.Volumes {
		if !r.AwaitsCopy() || receiving[r.Project] {
			continue
		}
		if source, _ := v.Volume(r.Copy.Of); !sending[source.Node] && (next.Key == "" || r.Index < next.Index) && !isPreviewCopyDelayed(v, source, r.Copy.To, now) {
			next = r
		}
	}

	if next.Key == "" {
		return nil
	}

	return []Action{{fsm.BeginPreviewCopy{Key: next.Key}, "a preview waits for its data"}}
}

// isPreviewCopyDelayed reports whether the users of a volume were frozen for a preview too recently. A copy
// with a node that is down does not wait, because it fails before its freeze.
func isPreviewCopyDelayed(v *fsm.State, source fsm.VolumeRecord, to string, now int64) bool {
	from, _ := v.Node(source.Node)
	target, _ := v.Node(to)
	return nodeRunning(from) && nodeRunning(target) &&
		slices.ContainsFunc(v.MoveGroup(source), func(r fsm.VolumeRecord) bool { return now < r.NextPreviewCopy })
}

// dumpAwaitsPreview reports whether a dump must wait for the freeze of a preview's copy, because no
// command can start in a paused container.
func dumpAwaitsPreview(v *fsm.State, key string) bool {
	return slices.ContainsFunc(v.Backups, func(b fsm.BackupRecord) bool {
		return (b.Run.Phase == fsm.StandbyCopied || b.Run.Phase == fsm.StandbyFrozen) && pausesDump(v, b.Run, key)
	})
}

// startingDump returns the key of a dump without output so far that the freeze of a preview's copy could
// keep from starting, or "".
func startingDump(v *fsm.State, run fsm.StandbyRun) string {
	for _, b := range v.Backups {
		if b.Run.Phase == fsm.StandbyCopying && b.Run.Bytes == 0 && pausesDump(v, run, b.Key) {
			return b.Key
		}
	}
	return ""
}

// pausesDump reports whether a run is for a preview, and may freeze the service that dumps a volume.
func pausesDump(v *fsm.State, run fsm.StandbyRun, key string) bool {
	if run.Of == "" {
		return false
	}
	sv, volume, ok := v.BackupOwner(key)
	return ok && volume.Backup.Method() == appspec.StandbyDump && slices.ContainsFunc(v.StandbyRunOf(run.ID), func(b fsm.BackupRecord) bool {
		return slices.ContainsFunc(v.VolumeRows(b.Run.Of), func(row fsm.Container) bool { return row.Service == sv.Name })
	})
}
