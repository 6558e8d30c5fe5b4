package fsm

import (
	"errors"
	"fmt"
)

// WayBack reports whether a project can return to a deployment: with its code, and with its code and data.
type WayBack struct {
	// CodeErr is why a rollback without data is refused, or nil. Steps are that rollback's.
	CodeErr error
	Steps   RollbackSteps
	// DataErr is why no rollback can restore the deployment's data, or nil. Data is what one would restore.
	DataErr error
	Data    CheckpointCoverage
	// AfterNewImage is set if those data were copied only after another image had been deployed.
	AfterNewImage bool
	// Absent are the deployment's services that were removed since, and Readded those that were then added again.
	// A rollback with data leaves the former absent, and stops the latter.
	Absent, Readded []string
}

// WayBack returns the way back to a deployment at a time (ms). It runs the checks of RollBackProject and
// BeginDataRollback themselves, so that nothing is offered which they would refuse.
func (s *State) WayBack(project string, to Deployment, now int64) (w WayBack) {
	later := *s
	later.Stamp = max(s.Stamp, now) // a checkpoint expires also while the log is idle
	h := s.History(project)
	w.Steps, w.CodeErr = s.codeRollbackSteps(h, to)
	w.Data = s.CheckpointCoverage(project, to, to.NextCheckpoint)

	var chosen []string
	if !w.Data.IsWhole() {
		chosen = w.Data.Volumes
	}
	next, err := later.NextDataRollback(project, to.Number, chosen)
	w.DataErr = err
	if err == nil && !next.InProgress() {
		w.DataErr = h.nothingToRestore()
	}
	if next.Phase == RollbackStarting {
		w.Data = CheckpointCoverage{} // it cancels a rollback, so all data stay as they are
	}
	w.AfterNewImage = to.ImageBeforeCheckpoint && len(w.Data.Volumes) > 0

	for _, entry := range to.Services {
		if !s.hasService(project, entry.Name) {
			w.Absent = append(w.Absent, entry.Name)
		} else if s.wasRemoved(project, entry) {
			w.Readded = append(w.Readded, entry.Name)
		}
	}

	return w
}

// nothingToRestore says why a rollback with data would be accepted, but change nothing.
func (h ProjectHistory) nothingToRestore() error {
	format := "deployment %d has just restored its data"
	if h.Latest().EndedEarly() {
		format = "deployment %d has left the data unchanged"
	} else if h.Rollback.InProgress() {
		format = "deployment %d is restoring its data"
	}
	reason := fmt.Sprintf(format, h.Latest().Number)
	return withObstacle(reason, fmt.Errorf("%w: %s", ErrOutOfRange, reason))
}

// obstacleError is the refusal of a rollback, with its reason in a few words.
type obstacleError struct {
	error
	reason string
}

func (e obstacleError) Unwrap() error { return e.error }

func withObstacle(reason string, err error) error { return obstacleError{err, reason} }

// RollbackObstacle returns the reason for an error of a WayBack in a few words, or "" for nil. Unlike the error, it
// never names another project.
func RollbackObstacle(err error) string {
	if err == nil {
		return ""
	}
	if obstacle, ok := errors.AsType[obstacleError](err); ok {
		return obstacle.reason
	}
	return "the cluster would refuse it"
}
