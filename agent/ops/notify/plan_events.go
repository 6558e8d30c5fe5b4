package notify

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"orch/agent/api/plan"
	"orch/fsm"
)

// oomQuietPeriod is well above the time for which a node folds repeated kills.
const oomQuietPeriod = 30 * time.Minute

// planEvents returns the changes for the oldest log entry with events that are reported at once,
// and whether there is one. reason returns an event's reason as users see it.
func planEvents(v *fsm.State, reason func(*fsm.State, fsm.Event) string,
	now plan.Now) (c fsm.UpdateAlerts, changed bool) {
	n := v.Notifications
	c.Seen = n.Index

	for _, e := range v.Events {
		if e.Index <= n.EventIndex {
			continue
		}

		// Only failed standby copies share an entry. Those beyond the limit are reported as problems.
		isLaterEntry := changed && e.Index != c.EventIndex
		if isLaterEntry || len(c.Notices) == maxChanges {
			break
		}

		noticeType, p := describeEvent(e)
		if noticeType == "" || v.IsPreview(e.Project) {
			continue
		}

		p.Summary += reason(v, e)
		isFailedUpdate := p.Key == "update:"+e.Service || p.Key == "atomic:"+e.Project
		if advice := plan.FailureAdvice(v, e.Project, now); advice != "" && isFailedUpdate {
			p.Advice = advice + "; " + p.Advice // first, so that maxAdvice cannot cut off its command
		}

		c.EventIndex, changed = e.Index, true
		a := fsm.Alert{Key: cleanKey(p.Key)}
		if i := slices.IndexFunc(n.Alerts, func(o fsm.Alert) bool { return o.Key == a.Key }); i >= 0 {
			a = n.Alerts[i]
		} else if noticeType == typeProblem && len(n.Alerts)+len(c.Put) >= fsm.MaxAlerts {
			noticeType = typeFailure
		}

		p.DeployedAt = rolloutBefore(v, e)
		switch {
		case noticeType != typeProblem:
			c.Notices = append(c.Notices, newNotice(noticeType, p, e.At))
		case !a.Firing:
			a.Since = e.At
			if p.DeployedAt > a.ClearSince {
				a.Count = 0 // a new deployment's problem is not flapping
			}
			fallthrough
		case p.DeployedAt > a.Since:
			fired, notices := fire(a, p, e.At)
			c.Put, c.Notices = append(c.Put, fired), append(c.Notices, notices...)
		}
	}

	return c, changed
}

// rolloutBefore returns when the latest rollout of the event's service began, if it succeeded before the event.
// Otherwise it returns 0.
func rolloutBefore(v *fsm.State, e fsm.Event) int64 {
	sv, _ := v.Service(e.Service)
	if r := sv.Newest(); r.Outcome == fsm.Good && r.Ended <= e.At {
		return r.At
	}
	return 0
}

// describeEvent returns the type of notice for an event, or "". The event's reason completes the
// summary. A failed job or backup has the key of the problem that lasts until it succeeds.
func describeEvent(e fsm.Event) (noticeType string, p Problem) {
	cause := e.Cause()
	switch {
	case e.Kind == "roll-out-failed":
		return typeFailure, failedUpdate(e.Service, ": ")
	case e.Kind == "rolled-back" && e.By == "orchd":
		return typeFailure, failedUpdate(e.Service, " and is rolled back ")
	case e.Kind == "data-rollback-failed" && e.By == "":
		return typeFailure, Problem{Key: "rollback:" + e.Project, Summary: "a rollback with data failed in ",
			Advice: fmt.Sprintf("see 'orchctl history -p %s'", e.Project)}
	case e.Kind == fsm.EventAtomicRolledBack:
		return typeFailure, Problem{Key: "atomic:" + e.Project, Summary: "--atomic is rolling back ",
			Advice: fmt.Sprintf("see 'orchctl history -p %s'", e.Project)}
	case e.Kind == fsm.EventAtomicRefused:
		return typeFailure, Problem{Key: "atomic:" + e.Project,
			Advice: fmt.Sprintf("its services may run different releases; see 'orchctl history -p %s'", e.Project)}
	case e.Kind == "reboot-stopped" && cause.Code != fsm.CauseRequested:
		return typeFailure, Problem{Key: "reboot", Summary: "the reboot stopped at node " + e.Node + ": ", Advice: "see 'orchctl status'"}
	case e.Kind == "job-failed":
		job := e.Service + "/" + cause.Job
		return typeProblem, Problem{Key: "job:" + job, Summary: "a job failed: " + e.Service + "/",
			Advice: fmt.Sprintf("further failures are not reported until a run succeeds; see 'orchctl job logs %s'", job)}
	case e.Kind == fsm.EventOOMKilled, e.Kind == "died" && cause.Code == fsm.CauseOutOfMemory:
		return typeProblem, Problem{Key: "oom:" + e.Service, Summary: "service " + e.Service + " on " + e.Node + ": ",
			Advice: fmt.Sprintf("repeats are not reported; check its memory limit in 'orchctl describe %s', "+
				"and the node's memory in 'orchctl stats': a higher limit makes a full node worse", e.Service)}
	case e.Kind == fsm.EventFailing: // with the key of its impairment, which may be too short to be observed
		name := fmt.Sprintf("%s/%d", e.Service, e.Number)
		return typeProblem, Problem{Key: "service:" + name, Summary: "container " + name + " on " + e.Node + " ",
			Advice: fmt.Sprintf("requests skip it; see 'orchctl status' for whether it is replaced, "+
				"and 'orchctl logs %s'", e.Service)}
	case e.Kind == "standby-failed" && cause.Code != fsm.CauseCopyInterrupted:
		return typeProblem, FailedBackup(cause.Volume, fsm.StageCopy, "")
	case e.Kind == "standby-damaged":
		return typeProblem, Problem{Key: "backup:" + cause.Volume + "/check",
			Advice: "a new copy repairs it, but earlier backups may have the damage; check the disk of " + e.Node}
	case e.Kind == "volume-restored-damaged":
		return typeFailure, Problem{Key: "restore:" + cause.Volume,
			Summary: "volume " + cause.Volume + " was restored automatically, but ",
			Advice:  fmt.Sprintf("get these files from a backup; see 'orchctl volume backups %s'", cause.Volume)}
	case e.Kind == "backup-failed":
		return typeProblem, FailedBackup(cmp.Or(cause.Volume, "the export"), fsm.StageBackup, "")
	case e.Kind == "verify-failed":
		return typeProblem, FailedBackup(cmp.Or(cause.Volume, fsm.ExportKey), fsm.StageVerification, "")
	case e.Kind == leaderRestoredEvent:
		return typeResolved, Problem{Key: noLeaderKey}
	}

	return "", p
}

// recentOOMKills keeps the problems of planEvents open while processes are being killed.
func recentOOMKills(v *fsm.State, now int64) (out []Problem) {
	for _, e := range v.Events {
		if _, p := describeEvent(e); p.Key == "oom:"+e.Service && elapsed(e.At, now) < oomQuietPeriod {
			out = append(out, Problem{Key: p.Key, Expected: true})
		}
	}
	return out
}

func failedUpdate(service, outcome string) Problem {
	return Problem{Key: "update:" + service, Summary: "the update of " + service + " failed" + outcome,
		Advice: fmt.Sprintf("see 'orchctl history %s' and 'orchctl logs %[1]s'", service)}
}

// FailedBackup returns the problem of a volume whose last attempt at a stage of its backup failed.
func FailedBackup(volume, stage, reason string) Problem {
	noun := map[string]string{fsm.StageCopy: "standby copy", fsm.StageBackup: "backup", fsm.StageVerification: "backup's verification"}
	return Problem{Key: "backup:" + volume + "/" + stage, Summary: "a " + noun[stage] + " failed: " + reason,
		Advice: "further failures are not reported until an attempt succeeds; see 'orchctl backup status'"}
}
