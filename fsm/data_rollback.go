package fsm

import (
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
