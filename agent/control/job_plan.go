package control

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

const (
	// clockSetBack is how far the wall clock must go back before due times are computed again. It
	// exceeds the usual difference between the clocks of two leaders.
	clockSetBack = time.Minute
	// reassignJobAfter is how long a node may take to start a run before another node gets it.
	reassignJobAfter = time.Minute
	// jobStopMargin is the time for starting and removing a container, beyond its timeout and grace.
	jobStopMargin = time.Minute
)

// jobsLoop starts the runs of scheduled jobs. Schedules follow the wall clock, because cluster time
// is never corrected, and so keeps the error of a suspended machine or a wrong clock at a start.
func (t *leaderTerm) jobsLoop(ctx context.Context) error {
	return t.planLoop(func(v *fsm.State, now int64) []Action { return planJobs(v, now, time.Now()) })(ctx)
}

// planJobs returns at most one action for each job. now is the cluster time.
func planJobs(v *fsm.State, now int64, wall time.Time) []Action {
	var plan []Action
	for _, sv := range v.Services {
		for _, name := range jobNames(sv) {
			if a, ok := planJob(v, sv, sv.Job(name), now, wall); ok {
				plan = append(plan, a)
			}
		}
	}
	return limitActions(plan)
}

// jobNames returns the jobs that a service declares or still has a record of.
func jobNames(sv fsm.Service) []string {
	names := slices.Collect(maps.Keys(sv.Spec.Jobs))
	for _, j := range sv.Jobs {
		names = append(names, j.Name)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

func planJob(v *fsm.State, sv fsm.Service, j fsm.JobState, now int64, wall time.Time) (Action, bool) {
	job, declared := sv.Spec.Jobs[j.Name]
	run, active := j.ActiveRun()
	if status, reason := abandonedRun(v, sv, j, now); status != "" {
		return Action{fsm.EndJob{Service: sv.Name, Job: j.Name, Run: run.ID, Node: run.Node, Status: status, Reason: reason}, reason}, true
	}

	schedule := fsm.ScheduleJob{Service: sv.Name, Job: j.Name, Seen: j.Index}
	switch {
	case !declared:
		return Action{schedule, "the job was removed"}, j.Schedule != "" || !active
	case j.Schedule != job.ScheduleKey() || j.Since-wall.UnixMilli() > clockSetBack.Milliseconds():
		schedule.Schedule = job.ScheduleKey()
		schedule.Now = wall.UnixMilli()
		schedule.Next = nextDue(job, j, wall)
		return Action{schedule, "the schedule is new, or the clock went back"}, schedule.Next != 0
	case !sv.JobWanted(j.Name) || run.Status == fsm.JobRunning:
		return Action{}, false
	}

	due := !active && !job.Suspend && wall.UnixMilli() >= j.Next
	n, _ := v.Node(run.Node)
	stuck := active && (!nodeRunning(n) || now-run.Began >= reassignJobAfter.Milliseconds())
	if !due && !stuck && (active || j.Request == "") {
		return Action{}, false
	}

	revision, node, obstacle := placeJob(v, sv, j.Name)
	begin := fsm.BeginJob{Service: sv.Name, Job: j.Name, Seen: j.Index, Node: node, Revision: revision.Number, Now: wall.UnixMilli()}
	if due { // one run stands for every due time up to now
		begin.Next = nextDue(job, j, wall)
	}

	return Action{begin, "a run is due"}, obstacle == "" && node != run.Node && (!due || begin.Next != 0)
}

// nextDue returns the first due time (ms) after wall that has not had a run. It returns 0 if this
// node does not know the job's time zone.
func nextDue(job appspec.Job, j fsm.JobState, wall time.Time) int64 {
	for {
		var err error
		if wall, err = job.NextDue(wall); err != nil {
			return 0
		}
		if !slices.Contains(j.Done, wall.UnixMilli()) {
			return wall.UnixMilli()
		}
	}
}

// abandonedRun returns the result for an active run that its node will not report, or "". A dead
// node may only be partitioned, so its run counts as active until the node must have stopped it.
func abandonedRun(v *fsm.State, sv fsm.Service, j fsm.JobState, now int64) (fsm.JobStatus, string) {
	run, active := j.ActiveRun()
	n, member := v.Node(run.Node)
	removed := !member || n.Status == fsm.NodeLeft
	lost := removed || n.Status == fsm.NodeDead
	switch {
	case run.Status == fsm.JobPending && now-run.Began >= reassignJobAfter.Milliseconds() && hasSplitVolumes(v, sv.RunRevision(run).Spec):
		return fsm.JobCanceled, "its volumes are on different nodes" // and their move waits for this run
	case !active || !lost:
		return "", ""
	case run.Status == fsm.JobPending && sv.JobWanted(j.Name): // it is assigned again
		return "", ""
	case run.Status == fsm.JobPending || sv.Removing:
		return fsm.JobCanceled, fmt.Sprintf("it is no longer needed, and node %s is down", run.Node)
	case removed:
		return fsm.JobLost, fmt.Sprintf("node %s was removed during the run", run.Node)
	}

	spec := sv.RunRevision(run).Spec
	timeout := time.Duration(spec.Jobs[j.Name].Timeout)
	expired := timeout > 0 && now-run.Began >= (timeout+time.Duration(spec.Grace)+jobStopMargin).Milliseconds()
	// If its containers respond, only the daemon is down, and nothing has enforced the timeout.
	if expired && !slices.ContainsFunc(v.RowsOn(run.Node), v.Degraded) {
		return fsm.JobLost, fmt.Sprintf("node %s was lost during the run, and the timeout has passed", run.Node)
	}

	return "", ""
}

func hasSplitVolumes(v *fsm.State, spec appspec.Spec) bool {
	records := slices.DeleteFunc(v.VolumesOf(spec, 0), func(r fsm.VolumeRecord) bool { return r.Node == "" })
	return len(records) > 1 && ownedElsewhere(v, records, records[0].Node)
}

// servingRevision returns the revision that jobs run with. During a rollout, that is the old one
// for as long as it serves. If the service has no healthy container and none is starting, it is the
// newest, provided that it was rolled out. A service that runs once must have completed.
func servingRevision(v *fsm.State, sv fsm.Service) (fsm.Revision, bool) {
	if sv.Spec.RunOnce || sv.Completed() {
		return sv.Newest(), sv.Completed() && !v.AwaitsTask(sv)
	}
	healthy := v.Rotation(sv.Name)
	for _, r := range slices.Backward(sv.Revisions) {
		if i := slices.IndexFunc(healthy, func(row fsm.Container) bool { return row.Build == r.Build }); i >= 0 && r.Outcome == fsm.Good {
			return sv.RevisionOf(healthy[i]), true
		}
	}
	if len(healthy) > 0 {
		return sv.RevisionOf(healthy[0]), true
	}
	wasStopped := len(sv.LastNodes) > 0 && !sv.HasDownContainer()
	starting := wasStopped || slices.ContainsFunc(v.Rows(sv.Name), func(row fsm.Container) bool {
		return row.Desired == fsm.Running && row.Observed != fsm.Stopped && row.Failures == 0
	})
	return sv.Newest(), sv.Newest().Outcome == fsm.Good && !starting
}

// placeJob returns the revision and the node for a run, or else what the run has to wait for. A
// pending run keeps its node only if there is no other.
func placeJob(v *fsm.State, sv fsm.Service, name string) (revision fsm.Revision, node, obstacle string) {
	revision, ok := servingRevision(v, sv)
	if !ok && sv.Spec.RunOnce {
		return revision, "", "the service has not completed"
	}
	if !ok {
		return revision, "", "the service has no healthy container yet"
	}
	if _, declared := revision.Spec.Jobs[name]; !declared {
		return revision, "", "the revision that adds the job is not serving yet"
	}
	if mayCallRebootingNode(v, sv) {
		return revision, "", fmt.Sprintf("node %s is being rebooted", v.Reboot.Node())
	}

	// A new run waits for a copy or a move that is ready to freeze, or frequent runs would delay it
	// forever. A pending run must not, because they wait for it.
	run, pending := sv.Job(name).ActiveRun()
	for _, r := range v.VolumesOf(revision.Spec, 0) {
		if restore, active := v.RestoreOf(r.Key); active && restore.Phase != fsm.RestoreStaging {
			return revision, "", fmt.Sprintf("volume %s is being restored", r.Key)
		}

		b, _ := v.BackupRecord(r.Key)
		copyAwaitsStop := b.Run.Method == appspec.QuiesceStop && b.Run.Phase == fsm.StandbyCopied
		if r.StoppedForCopy || (!pending && copyAwaitsStop) {
			return revision, "", fmt.Sprintf("volume %s is %s", r.Key, r.FrozenReason())
		}

		moveAwaitsStop := r.Move.Phase == fsm.MoveCopied
		if r.Frozen() || (!pending && moveAwaitsStop) {
			return revision, "", fmt.Sprintf("volume %s is moving", r.Key)
		}
	}

	if len(revision.Spec.Volumes) == 0 {
		for _, row := range v.Rotation(sv.Name) { // these nodes have the image
			n, _ := v.Node(row.Node)
			takesWork := schedulable(n) && !n.Impaired
			if row.Build == revision.Build && takesWork && n.ID != run.Node {
				return revision, n.ID, ""
			}
		}
	}

	sv.Spec = revision.Spec
	if node, ok = taskNode(v, sv, newScheduler(v)); !ok {
		return revision, "", "no node that may run it, or that has its volumes, is available"
	}

	return revision, node, ""
}

// JobObstacle returns what keeps the next run of a job from starting, or "".
func JobObstacle(v *fsm.State, sv fsm.Service, name string) string {
	run, active := sv.Job(name).ActiveRun()
	if active {
		return fmt.Sprintf("a run is %s on %s", run.Status, run.Node)
	}
	_, _, obstacle := placeJob(v, sv, name)
	return obstacle
}
