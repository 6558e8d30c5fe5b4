package fsm

import (
	"cmp"
	"maps"
	"slices"
)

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
	return sv.Newest().Outcome == Failed || slices.ContainsFunc(s.unmetDependencies(sv), func(name string) bool {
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
	switch {
	case s.AtLevel() < TaskLevel || r.Build != last.Build:
	case !slices.Equal(last.Spec.Before, r.Spec.Before), !maps.Equal(last.Spec.SecretsOf(last.Spec.Before), r.Spec.SecretsOf(r.Spec.Before)),
		sv.NeedsBeforeTask() && sv.Task.Build == last.TaskID() && sv.Task.Failed():
		r.BeforeFrom = r.Number
	default:
		r.BeforeFrom = last.BeforeFrom
	}
	return r
}
