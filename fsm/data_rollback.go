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

// CheckNoDataRollback refuses a change of a project during a rollback with data.
func (s *State) CheckNoDataRollback(project string) error {
	h := s.History(project)
	if h.Rollback.Phase == "" {
		return nil
	}
	return fmt.Errorf("%w: project %s is being rolled back with its data: "+
		"wait for that with '%s', or undo it with '%s'", ErrProjectConflict, project,
		s.DataRollbackCommand(project, h.Latest().To, h.Latest().Volumes),
		s.DataRollbackCommand(project, h.Latest().Undo, h.Latest().Volumes))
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

// hasOtherData reports whether restoring these volumes leaves out a volume of a deployment, or a database.
func (s *State) hasOtherData(project string, d Deployment, volumes []string) bool {
	return len(without(s.deployedVolumes(d), volumes...))+len(AttachedDatabases(s.ProjectServices(project)...)) > 0
}

// deployedVolumes returns the sorted names of the volumes that a deployment's revisions mount, except for
// those with scope: node.
func (s *State) deployedVolumes(d Deployment) (names []string) {
	for _, entry := range d.Services {
		sv, _ := s.Service(entry.Name)
		for _, r := range filter(sv.Revisions, func(r Revision) bool { return r.Number == entry.Revision }) {
			for _, v := range filter(r.Spec.Volumes, func(v Volume) bool { return s.ScopeOf(v) != ScopeNode }) {
				names = append(names, v.Name)
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

func without(all []string, some ...string) []string {
	return filter(all, func(name string) bool { return !slices.Contains(some, name) })
}

// NextDataRollback returns how BeginDataRollback would begin, or why it is refused. The phase is
//   - empty if it repeats the latest rollback, which may be unfinished;
//   - RollbackStarting if it cancels one that has replaced no data yet;
//   - RollbackRestoring if it undoes one that has, and whose services have not run since;
//   - RollbackStopping otherwise.
func (s *State) NextDataRollback(project string, to uint64, volumes []string) (next DataRollback, err error) {
	h := s.History(project)
	last, current := h.Latest(), h.Rollback
	target, err := h.Deployment(to)
	canceled := last.Undo != 0 && last.Reason != ""
	volumes = slices.Compact(slices.Sorted(slices.Values(volumes)))
	partial := current.Phase == "" && s.hasOtherData(project, target, last.Volumes)
	repeats := last.Undo != 0 && last.To == to && (len(volumes) == 0 && !partial || slices.Equal(volumes, last.Volumes))
	switch {
	case err != nil, repeats && (!canceled || current.Phase != ""), canceled && last.Undo == to:
		return next, err
	case current.Phase != "" && last.Undo != to:
		return next, s.CheckNoDataRollback(project)
	case current.Phase != "" && !current.Replaced:
		return DataRollback{Phase: RollbackStarting, Running: current.Running}, nil
	case current.Phase == RollbackRestoring:
		next.Phase, next.Replaced, volumes = RollbackRestoring, true, last.Volumes
	default:
		next.Phase = RollbackStopping
	}
	next.Source = target.NextCheckpoint
	if next.Pending, err = s.volumesToRestore(h, target, volumes); err != nil {
		return next, err
	}
	for _, sv := range s.ProjectServices(project) {
		if !sv.Removing && (!sv.Stopped || slices.Contains(current.Running, sv.Name)) {
			next.Running = append(next.Running, sv.Name)
		}
	}
	if _, err = s.RollbackSteps(project, target); err == nil && next.Phase == RollbackStopping {
		err = s.checkPresentCanBeSaved(project, next.Pending)
	}
	return next, err
}

// volumesToRestore checks the checkpoint after a deployment, and the volumes that a user has chosen of it.
func (s *State) volumesToRestore(h ProjectHistory, to Deployment, chosen []string) (volumes []string, err error) {
	refuse := func(format string, args ...any) ([]string, error) {
		return nil, fmt.Errorf("%w: cannot restore the data of deployment %d, because %s", ErrVolumeConflict,
			to.Number, fmt.Sprintf(format, args...))
	}
	alternatives := "; 'orchctl history -p " + h.Project + "' lists the checkpoints, " +
		"and 'orchctl volume backups' the backups"
	c, _ := h.Checkpoint(to.NextCheckpoint)
	databases := AttachedDatabases(s.ProjectServices(h.Project)...)
	switch status := s.CheckpointStatus(h, c.ID, s.Stamp); {
	case len(databases) > 0 && len(s.deployedVolumes(to)) == 0 && to.NextCheckpoint == 0:
		return refuse("it has no volume, and so no checkpoint")
	case to.MigratedNext && to.NextCheckpoint != 0:
		return refuse("a migration ran for its code only after the next checkpoint was taken%s", alternatives)
	case to.MigratedNext:
		return refuse("a migration ran with no checkpoint before it%s", alternatives)
	case to.NextCheckpoint == 0:
		return refuse("no checkpoint has been taken since%s", alternatives)
	case !status.Usable():
		return refuse("checkpoint %s is %s%s", CheckpointName(to.NextCheckpoint), status, alternatives)
	}
	var covered []string
	for _, v := range c.Volumes {
		covered = append(covered, v.Key)
	}
	name, list := CheckpointName(c.ID), strings.Join(covered, ", ")
	if unknown := without(chosen, covered...); len(unknown) > 0 {
		return refuse("checkpoint %s has no volume %.80q: choose among %s", name, unknown[0], list)
	}
	if len(chosen) > 0 {
		return chosen, nil
	}
	var lacks []string
	if missing := without(s.deployedVolumes(to), covered...); len(missing) > 0 {
		lacks = append(lacks, "volume "+strings.Join(missing, ", "))
	}
	for _, a := range databases {
		lacks = append(lacks, "database "+a.Database)
	}
	if len(lacks) > 0 {
		return refuse("checkpoint %s lacks %s; to restore only what it has, add --volume %s",
			name, strings.Join(lacks, " and "), strings.Join(covered, " --volume "))
	}
	return covered, nil
}

// checkPresentCanBeSaved refuses before anything stops if the checkpoint of the present is bound to fail.
func (s *State) checkPresentCanBeSaved(project string, volumes []string) error {
	err := s.checkCheckpoint(project, volumes)
	for _, key := range volumes {
		_, obstacle := s.StandbySource(key)
		err = cmp.Or(err, obstacle)
	}
	if err != nil {
		return fmt.Errorf("the present data cannot be saved first: %w", err)
	}
	return nil
}

// ServiceAtRest reports whether a service is stopped, and none of its containers can still be running.
func (s *State) ServiceAtRest(sv Service) bool {
	return (sv.Stopped || sv.Removing) && len(s.rows(sv.Name)) == 0 && sv.Task.Phase != Running && !sv.runsJob()
}

// dataRollbackOf returns the history of the project whose unfinished rollback restores a volume.
func (s *State) dataRollbackOf(key string) (ProjectHistory, bool) {
	for _, h := range s.Histories {
		if h.Rollback.Phase != "" && slices.Contains(h.Latest().Volumes, key) {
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
