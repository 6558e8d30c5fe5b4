package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// RollbackPhase is the progress of a rollback with data.
type RollbackPhase string

// The phases of a rollback with data, in order. One that fails or is canceled goes on with RollbackStarting.
const (
	// RollbackStopping means that the project's services are being stopped.
	RollbackStopping RollbackPhase = "stopping"
	// RollbackSaving means that a checkpoint of the present is being copied and stored.
	RollbackSaving RollbackPhase = "saving"
	// RollbackRestoring means that the volumes are being replaced.
	RollbackRestoring RollbackPhase = "restoring"
	// RollbackStarting means that code and data agree, and the services are being started.
	RollbackStarting RollbackPhase = "starting"
)

// DataRollback is an unfinished rollback with data. It is the project's latest deployment, which has its To
// and its Volumes. The leader drives it, and the project accepts no other change meanwhile.
type DataRollback struct {
	Phase RollbackPhase `json:"phase"`
	// Since is the timestamp (ms) of the phase, and Index the index that began it.
	Since int64  `json:"since"`
	Index uint64 `json:"index"`
	// Source is the checkpoint that is restored, and Pending are the volumes that have yet to be.
	Source  uint64   `json:"source"`
	Pending []string `json:"pending,omitempty"`
	// Replaced is set once the data no longer fit the revisions. The services then cannot simply start again.
	Replaced bool `json:"replaced,omitempty"`
	// Running are the services to start at the end.
	Running []string `json:"running,omitempty"`
}

// InProgress reports whether there is an unfinished rollback.
func (r DataRollback) InProgress() bool { return r.Phase != "" }

// rollbackRule says what becomes of a command while a project is being rolled back with its data. The table of
// commands declares it, each command enforces it with CheckNoDataRollback, and a test compares the two.
type rollbackRule int

const (
	// allowedInRollback is for the rollback's own steps, for the commands of previews, which have no such
	// rollback, and for a command that makes no deployment or revision and starts no service.
	allowedInRollback rollbackRule = iota + 1
	// refusedInRollback is for a command that is refused whenever it would change that project.
	refusedInRollback
	// conditionalInRollback is for a command that is refused except in the cases that the table names.
	conditionalInRollback
)

// CheckNoDataRollback refuses a change of a project during a rollback with data.
func (s *State) CheckNoDataRollback(project string) error {
	h := s.History(project)
	if !h.Rollback.InProgress() {
		return nil
	}
	err := fmt.Errorf("%w: project %s is being rolled back with its data: "+
		"wait for that with '%s', or undo it with '%s'", ErrProjectConflict, project,
		s.DataRollbackCommand(project, h.Latest().To, h.Latest().Volumes),
		s.DataRollbackCommand(project, h.Latest().Undo, h.Latest().Volumes))
	return withObstacle("a rollback with data is unfinished", err)
}

// DataRollbackCommand returns the command that restores volumes to a deployment. It names them only if the
// project has other data.
func (s *State) DataRollbackCommand(project string, to uint64, volumes []string) string {
	command := fmt.Sprintf("orchctl rollback -p %s --with-data --to %d", project, to)
	target, _ := s.History(project).Deployment(to)
	if len(volumes) > 0 && s.hasOtherData(project, target, volumes) {
		command += " --volume " + strings.Join(volumes, " --volume ")
	}
	return command
}

func without(all []string, some ...string) []string {
	dropped := setOf(some)
	return filter(all, func(name string) bool { return !dropped[name] })
}

// ServiceAtRest reports whether a service is stopped, and none of its containers can still be running.
func (s *State) ServiceAtRest(sv Service) bool {
	if !sv.Stopped && !sv.Removing {
		return false
	}
	return len(s.rows(sv.Name)) == 0 && sv.Task.Phase != Running && !sv.runsJob()
}

// dataRollbackOf returns the history of the project whose unfinished rollback restores a volume.
func (s *State) dataRollbackOf(key string) (ProjectHistory, bool) {
	for _, h := range s.Histories {
		if h.Rollback.InProgress() && slices.Contains(h.Latest().Volumes, key) {
			return h, true
		}
	}
	return ProjectHistory{}, false
}

// checkRestoreDuringRollback lets only a rollback restore its volumes, and only while it needs that.
func (s *State) checkRestoreDuringRollback(c BeginRestore, key string) error {
	h, rollsBack := s.dataRollbackOf(key)
	needed := h.Rollback.Phase == RollbackRestoring && slices.Contains(h.Rollback.Pending, key)
	switch {
	case c.Rollback != 0 && (c.Rollback != h.Rollback.Index || !needed):
		return fmt.Errorf("%w: the rollback no longer restores volume %s", ErrStale, key)
	case c.Rollback == 0 && rollsBack && !c.Automatic:
		return s.CheckNoDataRollback(h.Project)
	}
	return nil
}

// RollbackPhaseDone reports whether the state allows a rollback with data to enter its next phase.
func (s *State) RollbackPhaseDone(h ProjectHistory) bool {
	switch r := h.Rollback; r.Phase {
	case RollbackStopping:
		return !slices.ContainsFunc(s.ProjectServices(h.Project), func(sv Service) bool { return !s.ServiceAtRest(sv) })
	case RollbackSaving:
		return s.CheckpointStatus(h, r.Index, s.Stamp) == CheckpointStored
	case RollbackRestoring:
		return len(r.Pending) == 0
	}
	isStopped := func(name string) bool { sv, _ := s.Service(name); return sv.Stopped }
	return !slices.ContainsFunc(h.Rollback.Running, isStopped)
}

// RollbackSourceLost reports whether a rollback can never restore the rest of its volumes, because the cluster
// has another repository.
func (s *State) RollbackSourceLost(h ProjectHistory) bool {
	return h.Rollback.Phase == RollbackRestoring && s.CheckpointStatus(h, h.Rollback.Source, s.Stamp) == CheckpointLost
}

// NextDataRollback returns how BeginDataRollback would begin, or why it is refused. The phase is
//   - empty if it repeats the latest rollback, which may be unfinished, or undoes one that was aborted;
//   - RollbackStarting if it cancels one that has replaced no data yet;
//   - RollbackRestoring if it reverses one that has, and whose services have not run since;
//   - RollbackStopping otherwise.
func (s *State) NextDataRollback(project string, to uint64, volumes []string) (next DataRollback, err error) {
	h := s.History(project)
	target, err := h.Deployment(to)
	if err = cmp.Or(err, h.checkTarget(target)); err != nil {
		return DataRollback{}, err
	}

	volumes = slices.Compact(slices.Sorted(slices.Values(volumes)))
	last, current := h.Latest(), h.Rollback
	aborted := last.dataRollbackState() == dataRollbackAborted
	undoesLast := last.Undo == to
	if aborted && undoesLast {
		return DataRollback{}, nil // it has replaced nothing, so there is nothing to undo
	}
	mayTryAgain := aborted && !current.InProgress()
	if s.repeatsLatestRollback(h, target, volumes) && !mayTryAgain {
		return DataRollback{}, nil // it is under way, or already done
	}
	if !current.InProgress() {
		return s.planDataRollback(h, target, volumes, RollbackStopping)
	}

	switch {
	case !undoesLast:
		return DataRollback{}, s.CheckNoDataRollback(project)
	case !current.Replaced:
		return DataRollback{Phase: RollbackStarting, Running: current.Running}, nil
	case current.Phase == RollbackRestoring:
		return s.planDataRollback(h, target, last.Volumes, RollbackRestoring)
	}

	return s.planDataRollback(h, target, volumes, RollbackStopping)
}

// repeatsLatestRollback reports whether the latest deployment is a rollback of these volumes to target. No volumes
// means all, or those of a rollback that is in progress.
func (s *State) repeatsLatestRollback(h ProjectHistory, target Deployment, volumes []string) bool {
	last := h.Latest()
	if !last.HasUndo() || last.To != target.Number {
		return false
	}
	if len(volumes) > 0 {
		return slices.Equal(volumes, last.Volumes)
	}
	return h.Rollback.InProgress() || !s.hasOtherData(h.Project, target, last.Volumes)
}

// planDataRollback returns a rollback to target that begins with phase first.
func (s *State) planDataRollback(h ProjectHistory, target Deployment, volumes []string,
	first RollbackPhase) (next DataRollback, err error) {
	next = DataRollback{Phase: first, Source: target.NextCheckpoint, Replaced: first == RollbackRestoring}
	if next.Pending, err = s.volumesToRestore(h, target, volumes); err != nil {
		return next, err
	}

	for _, sv := range s.ProjectServices(h.Project) {
		meantToRun := !sv.Stopped || slices.Contains(h.Rollback.Running, sv.Name)
		if meantToRun && !sv.Removing {
			next.Running = append(next.Running, sv.Name)
		}
	}

	if _, err := s.DataRollbackSteps(h.Project, target); err != nil {
		return next, err
	}
	if first != RollbackStopping {
		return next, nil
	}
	if err := s.checkPresentCanBeSaved(h.Project, next.Pending); err != nil {
		return next, withObstacle("the present data cannot be saved first", err)
	}

	return next, nil
}

// DataRollbackSteps is RollbackSteps for a rollback with data, which does without the services that were removed.
func (s *State) DataRollbackSteps(project string, to Deployment) (RollbackSteps, error) {
	remaining := s.withoutRemovedServices(project, to)
	keepsRunning := func(entry DeployedService) bool {
		sv, _ := s.Service(entry.Name)
		starts := sv.StartPending || slices.Contains(s.History(project).Rollback.Running, sv.Name)
		return !sv.IsOneTime() && (!sv.Stopped || starts)
	}
	steps, err := s.RollbackSteps(project, remaining)
	if len(remaining.Services) < len(to.Services) && !slices.ContainsFunc(remaining.Services, keepsRunning) {
		const reason = "its services were removed or stopped since"
		return steps, withObstacle(reason, fmt.Errorf(
			"%w: cannot return to deployment %d, because %s, so that no service would run: "+
				"apply the earlier file instead", ErrOutOfRange, to.Number, reason))
	}
	return steps, err
}

// withoutRemovedServices returns a deployment as a rollback with data returns to it. A service that was removed
// and added again then counts as added since.
func (s *State) withoutRemovedServices(project string, d Deployment) Deployment {
	if s.AtLevel() >= IntegrityLevel {
		d.Services = filter(d.Services, func(entry DeployedService) bool { return !s.wasRemoved(project, entry) })
	}
	return d
}

// volumesToRestore checks the checkpoint after a deployment, and the volumes that a user has chosen of it.
func (s *State) volumesToRestore(h ProjectHistory, to Deployment, chosen []string) (volumes []string, err error) {
	refuse := func(reason, advice string) ([]string, error) {
		return nil, withObstacle(reason, fmt.Errorf("%w: cannot restore the data of deployment %d, because %s%s",
			ErrVolumeConflict, to.Number, reason, advice))
	}

	c := s.CheckpointCoverage(h.Project, to, to.NextCheckpoint)
	hasOnlyDatabases := len(c.Databases) > 0 && len(s.deployedVolumes(h.Project, to)) == 0
	if hasOnlyDatabases && to.NextCheckpoint == 0 {
		return refuse("it has no volume, and so no checkpoint", "")
	}
	if obstacle := s.restoreObstacle(h, to); obstacle != "" {
		return refuse(obstacle, fmt.Sprintf(
			"; 'orchctl history -p %s' lists the checkpoints, and 'orchctl volume backups' the backups", h.Project))
	}

	name := CheckpointName(to.NextCheckpoint)
	unknown := without(chosen, c.Volumes...)
	switch {
	case len(c.Volumes) == 0:
		return refuse("the volumes of checkpoint "+name+" were deleted", "")
	case len(unknown) > 0:
		return refuse(fmt.Sprintf("checkpoint %s has no volume %.80q", name, unknown[0]),
			": choose among "+strings.Join(c.Volumes, ", "))
	case len(chosen) > 0:
		return chosen, nil
	case !c.IsWhole():
		return refuse("checkpoint "+name+" lacks "+c.Lacks(),
			"; to restore only what it has, add --volume "+strings.Join(c.Volumes, " --volume "))
	}

	return c.Volumes, nil
}

// restoreObstacle returns why the checkpoint after a deployment cannot be restored for it, or "".
func (s *State) restoreObstacle(h ProjectHistory, to Deployment) string {
	switch to.checkpointFit() {
	case migratedAfterCheckpoint:
		return "a migration ran for its code only after the next checkpoint was taken"
	case changedBeforeCheckpoint:
		return "a migration ran with no checkpoint before it"
	case leftHalfRestored:
		return "it is a rollback that restored only some of its volumes"
	case awaitsCheckpoint:
		return "no checkpoint has been taken since"
	}
	if status := s.CheckpointStatus(h, to.NextCheckpoint, s.Stamp); !status.Usable() {
		return fmt.Sprintf("checkpoint %s is %s", CheckpointName(to.NextCheckpoint), status)
	}
	return ""
}

// checkPresentCanBeSaved refuses before anything stops if the checkpoint of the present is bound to fail.
func (s *State) checkPresentCanBeSaved(project string, volumes []string) error {
	if err := s.checkCopiesCanBegin(project, volumes); err != nil {
		return fmt.Errorf("the present data cannot be saved first: %w", err)
	}
	return nil
}
