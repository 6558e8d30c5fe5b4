package control

import (
	"fmt"
	"slices"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

// A worker (fsm.Service.IsWorker) is replaced stop-first. It may need its whole grace period to finish a job, so it
// also stops before the services that answer requests.

// awaitsSteadyWorker reports whether a row keeps its version until the first updated one has stayed healthy.
func (s replicaSet) awaitsSteadyWorker(row fsm.Container) bool {
	newest := s.service.Newest().Build
	if !s.worker || row.Build == newest || s.proven || s.service.BuildWasGood(newest) {
		return false
	}

	isUpdated := func(other fsm.Container) bool { return other.Build == newest }
	return s.renewing > 0 || slices.ContainsFunc(s.kept, isUpdated)
}

// isRunningWorker reports whether a row belongs to a worker, and has a container that its node can stop.
func isRunningWorker(v *fsm.State, row fsm.Container) bool {
	sv, _ := v.Service(row.Service)
	n, _ := v.Node(row.Node)
	return sv.IsWorker() && row.Observed == fsm.Running && !isDown(n.Status)
}

// restartWorker stands for a relaunch on node. That would kill the container with its jobs, and would not wait for
// its end. Only the newest build moves, because a move also updates a row.
func restartWorker(v *fsm.State, row fsm.Container, node string, now int64, reason string) fsm.Command {
	sv, _ := v.Service(row.Service)
	if node != row.Node && row.Build == sv.Newest().Build {
		return fsm.Renew{Row: row.Row(), Node: node, Build: row.Build, Deadline: now, Reason: reason}
	}
	return fsm.RestartUnhealthy{Row: row.Row(), Deadline: now, Reason: reason}
}

// longestWorkerGrace returns how long the workers among services may take to stop.
func longestWorkerGrace(services []fsm.Service) (grace time.Duration) {
	for _, sv := range services {
		if sv.IsWorker() {
			grace = max(grace, time.Duration(sv.Spec.Grace))
		}
	}
	return grace
}

// unstoppedWorkers returns the rows of workers that may still run, each once. Those of a node that is down cannot
// be waited for.
func unstoppedWorkers(v *fsm.State, rows []fsm.Container) (workers []fsm.Container) {
	for _, row := range rows {
		sv, _ := v.Service(row.Service)
		n, _ := v.Node(row.Node)
		hasStopped := row.Paused && row.Observed == fsm.Stopped

		if sv.IsWorker() && !hasStopped && !isDown(n.Status) && !slices.Contains(workers, row) {
			workers = append(workers, row)
		}
	}
	return workers
}

// freezeAfterWorkers pauses the workers among the users of a volume, and returns freeze once they have exited.
func freezeAfterWorkers(v *fsm.State, users []fsm.Container, cause string, freeze Action) (plan []Action) {
	workers := unstoppedWorkers(v, users)
	if len(workers) == 0 {
		return []Action{freeze}
	}

	reason := cause + "; workers stop first"
	for _, row := range workers {
		if row.Desired == fsm.Running || row.NextNode != "" {
			plan = append(plan, Action{fsm.PauseWorker{Row: row.Row(), Reason: reason}, reason})
		}
	}
	return plan
}

// stoppingWorker describes a worker that a freeze waits for, or returns "".
func stoppingWorker(v *fsm.State, users []fsm.Container) string {
	for _, row := range unstoppedWorkers(v, users) {
		if row.Desired != fsm.Running {
			sv, _ := v.Service(row.Service)
			return fmt.Sprintf("%s/%d has up to %s to finish its work", row.Service, row.Number,
				appspec.FormatDuration(sv.GraceOf(row)))
		}
	}
	return ""
}

// stuckWorker describes a worker that its node should have stopped by now, or returns "".
func stuckWorker(v *fsm.State, users []fsm.Container, now int64) string {
	for _, row := range unstoppedWorkers(v, users) {
		sv, _ := v.Service(row.Service)
		limit := sv.GraceOf(row) + freezeMargin

		if row.Desired != fsm.Running && now-row.DrainDeadline >= limit.Milliseconds() {
			return fmt.Sprintf("%s/%d has not stopped within %s", row.Service, row.Number,
				appspec.FormatDuration(limit))
		}
	}
	return ""
}
