package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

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
