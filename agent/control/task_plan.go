package control

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

// planTasks starts the before command of each revision that needs it as soon as some node has the
// image, and restarts it if its node is lost. This includes a failed revision that was not rolled
// back, which may still become good but needs its command first.
func planTasks(v *fsm.State, now int64) []Action {
	var plan []Action
	var p *scheduler
	for _, sv := range v.Services {
		newest, task := sv.Newest(), sv.Task
		n, member := v.Node(task.Node)
		lost := !member || isDown(n.Status)
		if task.Phase == fsm.Running && v.AtLevel() >= fsm.TaskLevel && (!lost || !v.TaskWanted(sv)) {
			plan = append(plan, superviseTask(v, sv, lost, now)...)
			continue
		}

		needsTask := !sv.Removing && !sv.Stopped && sv.NeedsBeforeTask()
		if !needsTask || v.AwaitsDependency(sv) || !pullProgressOf(v, sv, now).available {
			continue
		}

		c := fsm.BeginTask{Service: sv.Name, Build: newest.TaskID(), Reason: fmt.Sprintf("revision %d", newest.Number)}
		if task.Build == c.Build {
			stillRunning := task.Phase == fsm.Running && !lost
			if task.Failed() || stillRunning {
				continue
			}
			c.Attempt = task.Attempt
			if !task.Canceled {
				c.Reason = fmt.Sprintf("node %s was lost while running it", task.Node)
			}
		}

		if p == nil {
			p = newScheduler(v)
		}
		if _, hasRoom := p.previewNode(sv); !hasRoom {
			continue
		}

		if node, ok := taskNode(v, sv, p); ok && !mayCallRebootingNode(v, sv) {
			c.Node = node
			plan = append(plan, Action{c, c.Reason})
		}
	}

	return limitActions(plan)
}

// superviseTask fails a running command at its timeout, and cancels one that a lost node should
// have stopped.
func superviseTask(v *fsm.State, sv fsm.Service, lost bool, now int64) []Action {
	task, limit := sv.Task, time.Duration(sv.Spec.BeforeTimeout)
	startedAt := cmp.Or(task.Began, sv.Newest().At) // it may have started below TaskLevel
	switch {
	case lost:
		reason := fmt.Sprintf("canceled: node %s was lost while running it", task.Node)
		return []Action{{fsm.EndTask{Service: sv.Name, Build: task.Build, Attempt: task.Attempt, Node: task.Node,
			Canceled: true, Reason: reason}, reason}}
	case v.TaskWanted(sv) && limit > 0 && now-startedAt >= limit.Milliseconds():
		reason := fmt.Sprintf("it did not finish within before_timeout (%s); see 'orchctl logs %s'", appspec.FormatDuration(limit), sv.Name)
		return []Action{{fsm.TimeOutTask{Service: sv.Name, Build: task.Build, Attempt: task.Attempt, Reason: reason}, reason}}
	}
	return nil
}

// replicaSetDuringTask is replicaSetOf for planRows. While the newest revision waits for a before
// command or a dependency, it treats the serving revision as the newest, so that the service still
// scales and moves off drained nodes.
func replicaSetDuringTask(v *fsm.State, sv fsm.Service, moves optionalMoves, now int64) replicaSet {
	serving, ok := v.RevisionToPlace(sv)
	waiting := v.AtLevel() >= fsm.TaskLevel && v.AwaitsTask(sv)
	hasServingRevision := ok && !serving.Spec.RunOnce
	if !waiting || !hasServingRevision || wouldAddWriter(v, sv) {
		return replicaSetOf(v, sv, moves, now)
	}
	// Placement follows the newest spec, as it does for every row.
	serving.Spec.Nodes = sv.Spec.Nodes
	serving.Spec.Scale.PerNode = sv.Spec.Scale.PerNode
	serving.Spec.Before = nil
	sv.Spec = serving.Spec
	sv.Revisions = append(slices.Clip(sv.Revisions), serving)
	sv.Task = fsm.Task{}
	sv.Decision.Desired = min(sv.Decision.Desired, v.MaxReplicas(sv, serving))
	s := replicaSetOf(v, sv, moves, now)
	s.outdated = slices.DeleteFunc(s.outdated, func(row fsm.Container) bool { return row.Build != serving.Build })
	return s
}

// wouldAddWriter reports whether a new container could mount a single-writer volume that the before
// command has, or is about to get.
func wouldAddWriter(v *fsm.State, sv fsm.Service) bool {
	failed := sv.Task.Build == sv.Newest().TaskID() && sv.Task.Failed()
	if sv.Task.Phase != fsm.Running && (!sv.NeedsBeforeTask() || failed || v.AwaitsDependency(sv)) {
		return false
	}
	first, ok := v.Container(sv.Name, 1) // the command mounts the first replica's volumes
	lacksFirstReplica := !ok || first.Desired != fsm.Running
	for _, spec := range []appspec.Spec{sv.Spec, sv.TaskRevision().Spec} {
		if _, single := v.SingleWriter(spec); single || (spec.HasScope(appspec.ScopeReplica) && lacksFirstReplica) {
			return true
		}
	}
	return false
}

// taskNode returns the node to run a before command on, which is where the service's data is if it
// has any.
func taskNode(v *fsm.State, sv fsm.Service, p *scheduler) (string, bool) {
	if len(sv.Spec.Volumes) > 0 && len(v.VolumesOf(sv.Spec, 0)) == 0 {
		for _, row := range v.Rows(sv.Name) {
			n, _ := v.Node(row.Node)
			return row.Node, nodeRunning(n) && !n.Rebooting
		}
	}

	task := placementRequest{spec: sv.Spec, standIn: true}
	if rows := v.Rows(sv.Name); len(rows) > 0 && len(sv.Spec.Volumes) > 0 {
		task.near = rows[0].Node // a volume that the update adds belongs there
	}

	former, blocked := formerNodes(v, sv)
	if blocked != "" {
		return "", false
	}
	if len(former) > 0 {
		task.near = former[0]
	}

	withRoom, _ := p.previewNode(sv)
	task.near = cmp.Or(withRoom, task.near)
	node, ok := p.nodeFor(task)
	return node, ok && !isRebooting(v, node)
}

// taskWaitReason explains why a service's newest revision is still waiting for its before command
// or a dependency.
func taskWaitReason(v *fsm.State, sv fsm.Service) string {
	switch isCurrent := sv.Task.Build == sv.Newest().TaskID(); {
	case isCurrent && sv.Task.Failed():
		return "the before command failed: " + reasonOrDefault(sv.Task.Reason)
	case v.TaskWanted(sv):
		return fmt.Sprintf("the before command is running on %s", sv.Task.Node)
	case sv.Task.Phase == fsm.Running && v.AtLevel() >= fsm.TaskLevel:
		return fmt.Sprintf("waiting for the before command of revision %d to stop on %s", sv.TaskRevision().Number, sv.Task.Node)
	case sv.NeedsBeforeTask() && mayCallRebootingNode(v, sv):
		return fmt.Sprintf("the before command waits for the reboot of node %s", v.Reboot.Node())
	}
	dependency, _ := v.DependencyWait(sv)
	return cmp.Or(dependency, "the before command is about to run")
}

// failedMigration is fsm.State.FailedMigration, unless an apply is about to change the service. A rollback would make
// that apply fail as stale.
func failedMigration(v *fsm.State, sv fsm.Service, now int64) string {
	failure, project := v.FailedMigration(sv), sv.Spec.Project
	if failure == "" || !slices.Contains(v.History(project).Latest().Request.Remaining, sv.Name) {
		return failure
	}

	if slices.ContainsFunc(v.ApplyLocks, func(l fsm.ApplyLock) bool { return l.Project == project && l.Expires > now }) {
		return ""
	}
	return failure
}

// runMayContinue reports whether the container of a service that runs once may still be running on
// a lost node. Starting another one could run the same migration twice at the same time.
func runMayContinue(v *fsm.State, sv fsm.Service, row fsm.Container) bool {
	n, _ := v.Node(row.Node)
	return sv.SpecOf(row).RunOnce && row.Observed != fsm.Stopped && n.Status != fsm.NodeLeft
}

func lostRunReason(row fsm.Container) string {
	return fmt.Sprintf("node %s is down, and the container may still be running there; start that node, or run 'orchctl node rm %[1]s'", row.Node)
}

// isSupersededRun reports whether a row runs once, with a build that is no longer the newest.
func isSupersededRun(sv fsm.Service, row fsm.Container) bool {
	return row.Build != sv.Newest().Build && sv.SpecOf(row).RunOnce
}

// finishesInPlace reports whether a run may continue on a drained node, as it can until the drain's
// deadline. Moving it would start it from the beginning.
func finishesInPlace(sv fsm.Service, row fsm.Container, n fsm.Node, now int64) bool {
	isCurrentRun := sv.Spec.RunOnce && row.Build == sv.Newest().Build && row.Observed == fsm.Running
	hasTimeLeft := now < n.DrainDeadline || n.Rebooting
	return isCurrentRun && hasTimeLeft && !isDown(n.Status)
}

// runFailure is rolloutFailure for a service that runs once. A run may take any time. Unlimited
// retries count as a failure after rollout.healthy_within, although they continue.
func runFailure(v *fsm.State, sv fsm.Service, now int64) (reason string, bad bool) {
	if f, failed := sv.FailedRun(); failed {
		return withRowReason(v, fmt.Sprintf("%s/%d on %s failed: ", sv.Name, f.Number, f.Node), fsm.Container{Reason: f.Reason}), true
	}
	within := time.Duration(sv.Spec.Rollout.HealthyWithin)
	_, limited := sv.Spec.Retries()
	for _, row := range v.Rows(sv.Name) {
		failing := row.Build == sv.Newest().Build && row.Desired == fsm.Running && row.Observed == fsm.Stopped && row.Failures > 0
		if failing && now-row.Began >= within.Milliseconds() && (!limited || row.FailedToStart()) {
			return withRowReason(v, fmt.Sprintf("%s/%d on %s still fails after %s: ", sv.Name, row.Number, row.Node, appspec.FormatDuration(within)), row), true
		}
	}
	return "", false
}

// hasEnded reports whether a revision is a task, or all its containers stay down. Rolling back to it
// would not restore a service, but run an old migration or report an old result.
func hasEnded(sv fsm.Service, r fsm.Revision) bool {
	completed := func(f fsm.FinishedContainer) bool { return f.Build == r.Build && !f.StaysDown }
	isDown := len(sv.DownContainers(r.Build)) >= max(1, sv.Decision.Desired)
	return r.Spec.RunOnce || isDown || slices.ContainsFunc(sv.Finished, completed)
}

// upcomingRun describes the newest revision of a service that runs once, until it has an outcome.
func upcomingRun(sv fsm.Service, s replicaSet) (Pending, bool) {
	p := pendingService("complete", sv.Name, "", s.pull.waitReason, noDueTime)
	if p.Reason == "" {
		p.Reason = "it runs once; waiting for it to exit with code 0"
	}
	return p, sv.Newest().Outcome == fsm.Rolling
}
