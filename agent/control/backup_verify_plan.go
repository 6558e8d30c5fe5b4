package control

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"orch/agent/lib/backoff"
	"orch/fsm"
	"orch/fsm/appspec"
)

const (
	// The wait after a failed verification doubles between these limits.
	minVerifyRetry = 10 * time.Minute
	maxVerifyRetry = 6 * time.Hour
	// verifyReportMargin is the time that a node has to report a timeout itself.
	verifyReportMargin = 5 * time.Minute
)

// planVerifications returns at most one action for each volume. A node runs one verification at a
// time, because each needs the disk space of a volume and the memory of its service.
func planVerifications(v *fsm.State, now int64) []Action {
	var plan []Action
	busy := verifyingNodes(v)
	for _, r := range v.Backups {
		sv, _, _ := v.BackupOwner(r.Key)
		if r.Verification.Run.ID != 0 {
			if end, abandoned := abandonedVerification(v, sv, r, now); abandoned {
				plan = append(plan, Action{end, end.Reason})
			}
			continue
		}

		if !sv.Spec.Verifies(r.Key) || !verificationDue(sv, r.Verification, now) {
			continue
		}

		if begin, obstacle := placeVerification(v, sv, r, busy); obstacle == "" {
			plan = append(plan, Action{begin, "a verification is due"})
			busy[begin.Node] = true
		}
	}

	return limitActions(plan)
}

func verifyingNodes(v *fsm.State) map[string]bool {
	busy := map[string]bool{}
	for _, r := range v.Backups {
		if run := r.Verification.Run; run.ID != 0 {
			busy[run.Node] = true
		}
	}
	return busy
}

// abandonedVerification returns the end of a run whose node will not report it.
func abandonedVerification(v *fsm.State, sv fsm.Service, r fsm.BackupRecord, now int64) (fsm.EndVerification, bool) {
	run := r.Verification.Run
	end := fsm.EndVerification{Key: r.Key, Run: run.ID, Node: run.Node}
	switch n, member := v.Node(run.Node); {
	case !sv.Spec.Verifies(r.Key):
		end.Canceled, end.Reason = true, "backup.verify or its service was removed"
	case !member || isDown(n.Status):
		end.Canceled, end.Reason = true, fmt.Sprintf("node %s is down", run.Node)
	case now-run.Began >= (fsm.VerifyTimeout + verifyReportMargin).Milliseconds():
		end.Reason = fmt.Sprintf("node %s reported no result within %s", run.Node, appspec.FormatDuration(fsm.VerifyTimeout))
	}
	return end, end.Reason != ""
}

func verificationDue(sv fsm.Service, state fsm.Verification, now int64) bool {
	failure := state.Failure
	switch {
	case state.Requested:
		return true
	case failure.Count == 0:
		return state.Passed == 0 || now-state.Passed >= fsm.VerifyInterval.Milliseconds()
	case sv.Newest().At > failure.At && sv.Newest().Outcome == fsm.Good: // it may have fixed the command
		return true
	}
	return now-failure.At >= backoff.Doubled(minVerifyRetry, failure.Count-1, maxVerifyRetry).Milliseconds()
}

// placeVerification returns the command that begins a verification, or else what it has to wait for.
func placeVerification(v *fsm.State, sv fsm.Service, r fsm.BackupRecord, busy map[string]bool) (begin fsm.BeginVerification, obstacle string) {
	revision, serving := servingRevision(v, sv)
	if !serving || !revision.Spec.Verifies(r.Key) {
		revision = sv.Newest()
	}
	begin = fsm.BeginVerification{Key: r.Key, Seen: r.Verification.Ended, Revision: revision.Number}

	image, tracked := v.Image(revision.ImageKey())
	candidates := slices.DeleteFunc(slices.Clone(v.Nodes), func(n fsm.Node) bool {
		unavailable := n.Status != fsm.NodeAlive || n.Rebooting
		return unavailable || (tracked && !image.On(n.ID).Has)
	})

	switch {
	case v.StoresBackups() && r.History.Newest.ID == "":
		return begin, "the volume has no backup yet"
	case v.StoresBackups():
		begin.Backup, obstacle = r.History.Newest.ID, "no node that is up has the service's image"
	case r.Standby.ID == 0 || r.Standby.Missing:
		return begin, "the volume has no standby copy yet"
	default:
		candidates = slices.DeleteFunc(candidates, func(n fsm.Node) bool { return n.ID != r.Standby.Node })
		obstacle = fmt.Sprintf("%s, which has the standby copy, is down or lacks the service's image", r.Standby.Node)
	}

	if len(candidates) == 0 {
		return begin, obstacle
	}

	owner, _ := v.Volume(r.Key)
	// Only a node that never had the data proves that the repository is enough to get them back.
	begin.Node = slices.MinFunc(candidates, func(a, b fsm.Node) int {
		return cmp.Or(
			compareBool(a.Impaired, b.Impaired),
			compareBool(a.Leaving(), b.Leaving()),
			compareBool(a.ID == owner.Node, b.ID == owner.Node),
			compareBool(!a.Matches(revision.Spec), !b.Matches(revision.Spec)),
			compareBool(a.ID == r.Standby.Node, b.ID == r.Standby.Node),
			compareBool(busy[a.ID], busy[b.ID]),
		)
	}).ID
	if busy[begin.Node] {
		return begin, fmt.Sprintf("%s is verifying another volume", begin.Node)
	}

	return begin, ""
}

// VerificationObstacle returns what keeps the next verification of a volume from starting, or "".
func VerificationObstacle(v *fsm.State, key string) string {
	r, _ := v.BackupRecord(key)
	if run := r.Verification.Run; run.ID != 0 {
		return "one is running on " + run.Node
	}
	sv, _, _ := v.BackupOwner(key)
	_, obstacle := placeVerification(v, sv, r, verifyingNodes(v))
	return obstacle
}
