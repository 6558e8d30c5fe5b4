package control

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"orch/agent/lib/backoff"
	"orch/fsm"
	"orch/fsm/appspec"
)

const (
	// restoreTargetWait is how long a restore waits for a target that is down while the containers
	// still run. It is enough for a reboot.
	restoreTargetWait = 5 * time.Minute
	// minRestoreRetry and maxRestoreRetry bound the wait after an automatic restore has failed.
	minRestoreRetry = 10 * time.Second
	maxRestoreRetry = 10 * time.Minute
)

// lostOwner is one uninterrupted loss of a node that owns volumes.
type lostOwner struct {
	node string
	loss fsm.OwnerLoss
}

// restoresLoop restores the volumes that have if_lost: restore, and drives each restore to its end.
// It times each loss on its own monotonic clock, because cluster time can jump after a full outage
// while the owner's lease does not. A new leader therefore waits for the whole delay again.
func (t *leaderTerm) restoresLoop(ctx context.Context) error {
	var firstSeen map[lostOwner]time.Time
	return t.runPasses(ctx, noKick, func(ctx context.Context) (time.Duration, error) {
		v := t.views.View()
		firstSeen = trackLostOwners(v, firstSeen, time.Now())
		watched := func(o lostOwner) time.Duration { return time.Since(firstSeen[o]) }
		return t.cfg.Interval, t.proposeAll(ctx, planRestores(v, t.cfg.Now(), watched))
	})
}

// trackLostOwners returns when each current loss was first seen.
func trackLostOwners(v *fsm.State, previous map[lostOwner]time.Time, now time.Time) map[lostOwner]time.Time {
	current := map[lostOwner]time.Time{}
	for _, r := range v.Volumes {
		if loss, lost := v.OwnerLoss(r); lost {
			o := lostOwner{r.Node, loss}
			if current[o] = previous[o]; current[o].IsZero() {
				current[o] = now
			}
		}
	}
	return current
}

// planRestores advances the restores in progress and begins the automatic ones that are due. watched
// returns for how long this leader has seen a loss.
func planRestores(v *fsm.State, now int64, watched func(lostOwner) time.Duration) []Action {
	var plan []Action
	for _, r := range v.Restores {
		if !r.Active() {
			continue
		}
		if reason := restoreAbortReason(v, r, now); reason != "" {
			plan = append(plan, Action{fsm.AbortRestore{ID: r.ID, Reason: reason}, reason})
		} else if r.Phase == fsm.RestoreStaged && restoreObstacle(v, r) == "" {
			freeze := Action{fsm.FreezeRestore{ID: r.ID}, "the new directories are complete"}
			cause := fmt.Sprintf("volume %s is being restored", r.Volumes[0].Key)
			plan = append(plan, freezeAfterWorkers(v, restoreRows(v, r), cause, freeze)...)
		}
	}

	for _, r := range v.Volumes {
		a, awaited := nextAutomaticRestore(v, r)
		if !awaited || a.obstacle != nil {
			continue
		}

		isFirstOfGroup := a.command.Volumes[0].Key == r.Key
		if isFirstOfGroup && now >= a.due && watched(a.owner) >= a.delay {
			plan = append(plan, Action{a.command, fmt.Sprintf("node %s has been lost for %s", r.Node, appspec.FormatDuration(a.delay))})
		}
	}

	return limitActions(plan)
}

// automaticRestore is what the leader will do about a lost volume that has if_lost: restore.
type automaticRestore struct {
	owner    lostOwner
	obstacle error // why it cannot be restored; the other fields are unset then
	command  fsm.BeginRestore
	delay    time.Duration
	due      int64 // timestamp, ms
}

// nextAutomaticRestore reports whether a volume is waiting for an automatic restore.
func nextAutomaticRestore(v *fsm.State, r fsm.VolumeRecord) (a automaticRestore, awaited bool) {
	loss, lost := v.OwnerLoss(r)
	if !lost || v.WantedLease(r.Key) == 0 {
		return a, false
	}

	last, _ := v.LastRestore(r.Key)
	if last.Active() {
		return a, false
	}

	a.owner = lostOwner{r.Node, loss}
	a.command = fsm.BeginRestore{Request: fmt.Sprintf("%s-%d", r.Key, v.Applied), Automatic: true, LossIndex: loss.Index}
	if a.command.Volumes, a.obstacle = v.AutomaticRestore(r); a.obstacle != nil {
		return a, true
	}

	a.command.Node, a.obstacle = v.ChooseRestoreNode(a.command.Volumes)
	for _, member := range a.command.Volumes {
		delay, _ := v.LeaseDelay(member.Key)
		a.delay = max(a.delay, delay)
	}

	a.due = loss.Since + a.delay.Milliseconds()
	if isRebooting(v, r.Node) {
		a.due = max(a.due, v.Reboot.Deadline())
	}
	if last.Phase == fsm.RestoreFailed {
		a.due = max(a.due, last.Since+backoff.Doubled(minRestoreRetry, last.Failures-1, maxRestoreRetry).Milliseconds())
	}

	return a, true
}

// restoreAbortReason returns why a restore must be aborted, or "".
func restoreAbortReason(v *fsm.State, r fsm.VolumeRestore, now int64) string {
	if err := v.RestoreConflict(r); err != nil {
		return refusalText(err)
	}

	frozen := r.Phase == fsm.RestoreFrozen
	switch target, member := v.Node(r.Node); {
	case !member || target.Status == fsm.NodeLeft:
		return fmt.Sprintf("node %s has left the cluster", r.Node)
	case target.Status == fsm.NodeDead && (frozen || now-target.Since >= restoreTargetWait.Milliseconds()):
		return fmt.Sprintf("node %s is down", r.Node)
	}

	if reason := stuckWorker(v, restoreRows(v, r), now); reason != "" && r.Phase == fsm.RestoreStaged {
		return reason
	}

	lastProgress := r.Since
	for _, row := range restoreRows(v, r) {
		sv, _ := v.Service(row.Service)
		revision := sv.RevisionOf(row)
		if image, kept := v.Image(revision.ImageKey()); kept && !frozen && row.Node != r.Node && image.On(r.Node).Failed {
			return fmt.Sprintf("node %s cannot pull image %s: %s", r.Node, row.Image, image.On(r.Node).Reason)
		}
		lastProgress = max(lastProgress, row.DrainDeadline+sv.GraceOf(row).Milliseconds())
	}

	switch {
	case !frozen || now-lastProgress < finalStallTimeout.Milliseconds():
		return ""
	case v.RestoreIdle(r):
		return fmt.Sprintf("node %s has not switched to the new data within %s", r.Node, appspec.FormatDuration(finalStallTimeout))
	}

	return fmt.Sprintf("its containers have not stopped within %s after their grace period", appspec.FormatDuration(finalStallTimeout))
}

// restoreObstacle returns why the containers of a restore cannot be stopped yet, or "".
func restoreObstacle(v *fsm.State, r fsm.VolumeRestore) string {
	if target, _ := v.Node(r.Node); !nodeRunning(target) {
		return fmt.Sprintf("node %s is %s", r.Node, target.Status)
	}
	for _, row := range restoreRows(v, r) {
		sv, _ := v.Service(row.Service)
		key := sv.RevisionOf(row).ImageKey()
		if image, kept := v.Image(key); kept && row.Node != r.Node && !image.On(r.Node).Has && slices.Contains(v.WantedImages(), key) {
			return fmt.Sprintf("node %s does not have image %s yet", r.Node, row.Image)
		}
	}
	return v.RestoreBlocker(r)
}

// restoreRows returns the rows that a restore has to stop. Those of a lost node do not count.
func restoreRows(v *fsm.State, r fsm.VolumeRestore) (rows []fsm.Container) {
	for _, key := range r.Keys() {
		rows = append(rows, v.VolumeRows(key)...)
	}
	return slices.DeleteFunc(rows, func(row fsm.Container) bool {
		n, _ := v.Node(row.Node)
		return isDown(n.Status)
	})
}

// upcomingRestores lists the restores in progress, and says when a lost volume is restored or why
// it is not.
func upcomingRestores(v *fsm.State, now int64) (out []Pending) {
	for _, r := range v.Restores {
		if !r.Active() {
			continue
		}

		reason := r.Progress()
		obstacle := cmp.Or(restoreObstacle(v, r), stoppingWorker(v, restoreRows(v, r)))
		if obstacle != "" && r.Phase != fsm.RestoreFrozen {
			reason += "; waiting: " + obstacle
		}

		for _, volume := range r.Volumes {
			out = append(out, pendingVolume("restore", volume.Key, " from "+volume.From.Describe(), reason, noDueTime))
		}
	}

	for _, r := range v.Volumes {
		if a, awaited := nextAutomaticRestore(v, r); awaited {
			out = append(out, a.pending(v, r, now))
		}
	}

	return out
}

func (a automaticRestore) pending(v *fsm.State, r fsm.VolumeRecord, now int64) Pending {
	if a.obstacle != nil {
		return pendingVolume("keep", r.Key, " on "+r.Node,
			fmt.Sprintf("it cannot be restored automatically: %s; start %s, %s",
				refusalText(a.obstacle), r.Node, v.LostVolumeRemedy(r.Key)), noDueTime)
	}
	from, _ := v.StandbyOf(r.Key)
	reason := fmt.Sprintf("unless node %s comes back first; the standby copy is %s old",
		r.Node, appspec.FormatDuration(from.Age(now)))
	p := pendingVolume("restore", r.Key, " on "+a.command.Node, reason, max(0, a.due-now))
	if last, _ := v.LastRestore(r.Key); last.Phase == fsm.RestoreFailed && last.Since >= a.owner.loss.Since {
		p.Reason += "; the last attempt failed: " + last.Reason
	}
	if p.DueMS == 0 {
		p.Reason += fmt.Sprintf("; the current leader must itself have seen the node down for %s", appspec.FormatDuration(a.delay))
	}
	return p
}

// refusalText returns the text of a refusal without its category, which means nothing to a user.
func refusalText(err error) string {
	if category := errors.Unwrap(err); category != nil {
		return strings.TrimPrefix(err.Error(), category.Error()+": ")
	}
	return err.Error()
}
