package fsm

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"orch/fsm/appspec"
)

// Task is a run of a service's before command, which must succeed before the newest build is rolled
// out.
type Task struct {
	Build   uint64 `json:"build"`   // the TaskID of the revisions that it is for
	Attempt int    `json:"attempt"` // from 1; incremented after a lost node or a cancellation
	Node    string `json:"node"`
	Phase   Phase  `json:"phase"` // Running, or Stopped
	Good    bool   `json:"good,omitempty"`
	Reason  string `json:"reason,omitempty"`
	// Began is the time (ms) at which this attempt started.
	Began int64 `json:"began,omitempty" level:"12"`
	// TimedOut is set if it exceeded before_timeout. Its phase stays Running until its container
	// has exited.
	TimedOut bool `json:"timed_out,omitempty" level:"12"`
	// Canceled is set if it was stopped without a result. It runs again if it is still needed.
	Canceled bool `json:"canceled,omitempty" level:"12"`
}

// checkNodeAcceptsRun returns why a before command or a job may not begin on a node, or nil.
func (s *State) checkNodeAcceptsRun(node string) error {
	n, ok := s.Node(node)
	if !ok || n.Status.gone() {
		return fmt.Errorf("%w: %q", ErrNodeDown, node)
	}
	if n.Rebooting { // the run was planned before the reboot began, which no longer waits for it
		return fmt.Errorf("%w: node %s is being rebooted", ErrStale, node)
	}
	return nil
}

// NeedsBeforeTask reports whether the newest build must wait for its before command to succeed. A
// rollback does not need it, unless the target version had failed.
func (sv Service) NeedsBeforeTask() bool {
	if len(sv.Spec.Before) == 0 {
		return false
	}

	newest := sv.Newest()
	ran := slices.ContainsFunc(sv.Revisions, func(r Revision) bool {
		isReplacedTarget := r.Outcome == Replaced && r.Number == newest.From
		return r.TaskID() == newest.TaskID() && (r.Outcome == Good || isReplacedTarget)
	})
	return !ran && !newest.SkipsBefore && !(sv.Task.Build == newest.TaskID() && sv.Task.Good)
}

// TaskLevel is the level from which a before command is tracked until its container has exited, and
// runs again if only the command has changed. From this level, the old version can scale while it
// runs.
const TaskLevel = 12

// TaskID names the run of the before command that a revision depends on. Revisions that share it
// need only one run.
func (r Revision) TaskID() uint64 { return cmp.Or(r.BeforeFrom, r.Build) }

// Failed reports whether the task has timed out or finished unsuccessfully. A canceled task has not
// failed.
func (t Task) Failed() bool {
	if t.TimedOut {
		return true
	}
	return t.Phase == Stopped && !t.Good && !t.Canceled
}

// TaskRevision returns the newest revision that the service's task belongs to.
func (sv Service) TaskRevision() Revision {
	for _, r := range slices.Backward(sv.Revisions) {
		if r.TaskID() == sv.Task.Build {
			return r
		}
	}
	return Revision{Spec: sv.Spec}
}

// TaskWanted reports whether the service's task is running and should continue. A node stops tasks
// that are not wanted.
func (s *State) TaskWanted(sv Service) bool {
	if sv.Task.Phase != Running || sv.Task.TimedOut {
		return false
	}
	superseded := sv.Task.Build != sv.Newest().TaskID()
	stopped := sv.Stopped && s.AtLevel() >= TaskLevel // below this level, nothing could restart it
	return !superseded && !sv.Removing && !stopped && !s.taskLostVolume(sv)
}

// taskLostVolume reports whether a volume of the service's task now belongs to another node, as after
// --abandon-data. The task could not start, or would migrate a directory that is no longer used.
func (s *State) taskLostVolume(sv Service) bool {
	isElsewhere := func(r VolumeRecord) bool { return r.Node != "" && !s.SameLocation(r.Node, sv.Task.Node) }
	return s.AtLevel() >= IntegrityLevel && slices.ContainsFunc(s.VolumesOf(sv.Spec, 0), isElsewhere)
}

// AwaitsTask reports whether the newest revision has to wait, for its own before command, for the
// end of a superseded one, or for a dependency.
func (s *State) AwaitsTask(sv Service) bool {
	runsTask := s.AtLevel() >= TaskLevel && sv.Task.Phase == Running
	return sv.NeedsBeforeTask() || runsTask || s.AwaitsDependency(sv)
}

// RevisionToPlace returns the revision for a new container of a service. While the newest one
// awaits a task, that is a version which still has containers: the last good one, or else the last
// that has been healthy. A service without containers gets its revisionToRevive. It reports false if
// there is none.
func (s *State) RevisionToPlace(sv Service) (Revision, bool) {
	if s.AtLevel() < TaskLevel || !s.AwaitsTask(sv) {
		return sv.Newest(), true
	}
	if s.AtLevel() >= ProjectLevel && len(s.rows(sv.Name)) == 0 {
		return s.revisionToRevive(sv)
	}

	var proven Revision
	for _, r := range slices.Backward(sv.Revisions) {
		for _, row := range s.rows(sv.Name) {
			switch {
			case row.Build != r.Build:
			case r.Outcome == Good:
				return sv.RevisionOf(row), true
			case row.Proven && r.Outcome != Failed && proven.Number == 0:
				proven = sv.RevisionOf(row)
			}
		}
	}

	return proven, proven.Number != 0
}

// revisionToRevive returns the last good version of a service that has no container while its newest
// revision awaits a task. One that was stopped gets it only after a failure, because it may have been
// stopped so that the old version does not run during a migration.
func (s *State) revisionToRevive(sv Service) (Revision, bool) {
	good, ok := sv.LastGood()
	completed := slices.ContainsFunc(sv.Finished, func(f FinishedContainer) bool { return f.Build == good.Build })
	if !ok || good.Spec.RunOnce || completed {
		return Revision{}, false
	}
	wasStopped := len(sv.LastNodes) > 0
	if wasStopped && !s.awaitsInVain(sv, map[string]bool{}) {
		return Revision{}, false
	}
	return sv.RevisionOf(Container{Build: good.Build}), true
}

// awaitsInVain reports whether the newest revision of a service has failed, or waits for a service
// that has failed or was removed.
func (s *State) awaitsInVain(sv Service, visited map[string]bool) bool {
	visited[sv.Name] = true
	hasFailed := sv.Newest().Outcome == Failed || sv.HasDownContainer()
	return hasFailed || slices.ContainsFunc(s.unmetDependencies(sv), func(name string) bool {
		other, exists := s.Service(name)
		if !exists || other.Removing {
			return true
		}
		return !visited[name] && s.awaitsInVain(other, visited)
	})
}

// nextRevision returns the revision that a renewed row starts with. While the newest revision
// awaits a task, the row keeps its build, because an older one might not understand its data.
func (s *State) nextRevision(sv Service, row Container) Revision {
	if s.AtLevel() >= TaskLevel && s.AwaitsTask(sv) {
		return sv.RevisionOf(row)
	}
	return sv.Newest()
}

// withBeforeFrom decides whether r, the next revision of sv, needs another run of the before command
// although it keeps the containers: it does if the command has changed, or has failed.
func (s *State) withBeforeFrom(sv Service, r Revision) Revision {
	last := sv.Newest()
	old, next := beforeWithEntrypoint(last.Spec), beforeWithEntrypoint(r.Spec)
	switch {
	case s.AtLevel() < TaskLevel || r.Build != last.Build:
	case !slices.Equal(old, next), !maps.Equal(last.Spec.SecretsOf(old), r.Spec.SecretsOf(next)),
		sv.NeedsBeforeTask() && sv.Task.Build == last.TaskID() && sv.Task.Failed():
		r.BeforeFrom = r.Number
	default:
		r.BeforeFrom = last.BeforeFrom
	}
	return r
}

// beforeWithEntrypoint returns all words that decide what the before command runs, or nil if there is no command.
func beforeWithEntrypoint(spec appspec.Spec) []string {
	if len(spec.Before) == 0 {
		return nil
	}
	return slices.Concat(spec.EntrypointOfTasks(), spec.Before)
}

// FinishedContainer is a container that has exited and is not restarted. It has no row, so it holds
// no port, and neither a drain nor a volume move has to deal with it.
type FinishedContainer struct {
	Build      uint64 `json:"build"`
	Number     int    `json:"number"`
	Generation uint64 `json:"generation"`
	Created    uint64 `json:"created"` // of its row
	Node       string `json:"node"`    // has its output; empty if a rollback has skipped the run
	Failed     bool   `json:"failed,omitempty"`
	Reason     string `json:"reason,omitempty"`
	At         int64  `json:"at"` // timestamp, ms
	// StaysDown is set, with Failed, if its service does not run once; see DownContainers.
	StaysDown bool `json:"stays_down,omitempty" level:"23"`
}

// FinishedContainers returns the containers of the newest build that are not restarted.
func (sv Service) FinishedContainers() []FinishedContainer {
	if len(sv.Finished) == 0 || !sv.Spec.MayComplete() {
		return nil
	}
	build := sv.Newest().Build
	return filter(sv.Finished, func(f FinishedContainer) bool { return f.Build == build })
}

// FailedRun returns a container of the newest build that has failed and is not retried.
func (sv Service) FailedRun() (FinishedContainer, bool) {
	for _, f := range sv.FinishedContainers() {
		if f.Failed {
			return f, true
		}
	}
	return FinishedContainer{}, false
}

// Completed reports whether all containers of the newest build have exited successfully.
func (sv Service) Completed() bool {
	_, failed := sv.FailedRun()
	return !failed && len(sv.FinishedContainers()) >= max(1, sv.minReplicas(), sv.Decision.Desired)
}

// RowsWithFinished returns the rows of a service, followed by the former rows of its finished
// containers.
func (s *State) RowsWithFinished(service string) []Container {
	rows := s.Rows(service)
	sv, _ := s.Service(service)
	for _, f := range filter(sv.FinishedContainers(), func(f FinishedContainer) bool { return f.Node != "" }) {
		rows = append(rows, Container{Service: service, Number: f.Number, Generation: f.Generation, Created: f.Created,
			Build: f.Build, Node: f.Node, Desired: Stopped, Observed: Stopped})
	}
	return rows
}

// FailedToStart reports whether the row's node could not start its current container.
func (c Container) FailedToStart() bool {
	return c.PortTaken || c.Cause().Code == CauseCannotRun
}

// finishRow removes a row whose container has just exited, if it must not be restarted. It reports
// whether it did.
func (d *draft) finishRow(r Container, o Observe) bool {
	sv, _ := d.Service(r.Service)
	spec := sv.SpecOf(r)
	retries, limited := spec.Retries()
	switch {
	case o.Completed && spec.MayComplete() && (spec.RunOnce || !d.isServer(sv, r)):
		d.markUsed(d.RowVolumes(r), r.Node) // it may have exited before it was reported as running
		d.recordFinished(r, finishCompleted)
		d.addRowEvent("completed", &r, o.Code, o.Reason)
	case !spec.RunOnce:
		return false
	case r.Build != sv.Newest().Build: // a superseded migration must not run again
		d.addRowEvent("stopped", &r, o.Code, o.Reason)
	case r.Desired == Running && !r.FailedToStart() && limited && r.Failures >= retries:
		d.markUsed(d.RowVolumes(r), r.Node)
		d.recordFinished(r, finishFailed)
		d.addRowEvent("died", &r, o.Code, o.Reason)
	default:
		return false
	}

	d.removeRow(r)
	return true
}

// serverAfter is how long (ms) a container with a port must have been healthy to count as a server.
const serverAfter = 10 * 60 * 1000

// isServer reports whether a row has failed although it has exited with code 0 by itself. A server
// does that on a signal that its node cannot see, such as systemd's at a shutdown. An update of a
// server that exits has failed, and must not replace it.
func (s *State) isServer(sv Service, row Container) bool {
	if slices.ContainsFunc(s.rows(sv.Name), func(other Container) bool {
		return other.Status && s.Stamp-other.Since >= serverAfter && sv.SpecOf(other).ExpectsConnections()
	}) {
		return true
	}
	turnedUnhealthy := row.Proven && !row.Status
	ranLong := s.Stamp-row.Began >= serverAfter
	if s.AtLevel() >= ProjectLevel && turnedUnhealthy && ranLong && sv.SpecOf(row).ExpectsConnections() {
		return true // it has closed its port some time before it exited
	}
	if row.Build != sv.Newest().Build || sv.hasFinishedRun() || sv.BuildWasGood(row.Build) {
		return false
	}
	last, ok := sv.LastGood()
	return ok && (last.Spec.ExpectsConnections() || last.Spec.HealthType() == appspec.HealthCommand)
}

// finishResult is how a container has finished.
type finishResult int

const (
	finishCompleted finishResult = iota
	finishFailed
)

// recordFinished adds a row to its service's finished containers. It keeps only those of the row's
// build and of the newest one.
func (d *draft) recordFinished(r Container, result finishResult) {
	s, _ := d.editService(r.Service) // every row has a service
	s.Finished = append(filter(s.Finished, func(f FinishedContainer) bool {
		if f.Build == r.Build {
			return f.Number != r.Number
		}
		return f.Build == s.Newest().Build
	}), FinishedContainer{Build: r.Build, Number: r.Number, Generation: r.Generation, Created: r.Created, Node: r.Node,
		Failed: result == finishFailed, Reason: r.Reason, At: d.Stamp})
}
