package fsm

import (
	"fmt"

	"orch/fsm/appspec"
)

// TakeOver marks the data that 'orchctl apply --take-over' has imported from Docker Compose. It ends with the
// volume's epoch.
type TakeOver struct {
	Project string `json:"project"`
	// LastStart is when a container of the old application had last started, in ms on its server's clock. After a
	// later start, that application may have writes that the volume lacks.
	LastStart int64 `json:"last_start,omitempty"`
	// Mounted is set once a service mounts the volume, which may then have writes that the old application lacks.
	Mounted bool `json:"mounted,omitempty"`
}

// IsUnfinished reports whether the data are still only a copy of the old application's.
func (t TakeOver) IsUnfinished() bool { return t.Project != "" && !t.Mounted }

// Validate accepts the zero value, and a take-over for a valid project name.
func (t TakeOver) Validate() error {
	if t != (TakeOver{}) && !appspec.ValidProjectName(t.Project) {
		return fmt.Errorf("%w: take_over=%q: expected the name of a project", ErrOutOfRange, truncate(t.Project))
	}
	return nil
}

// isTakenOverBy reports whether the take-over of a project has imported a volume that no service has mounted yet.
func (s *State) isTakenOverBy(project, volume string) bool {
	if s.AtLevel() < ResilienceLevel {
		return false
	}

	record, _ := s.Volume(volume)
	return record.TakeOver.IsUnfinished() && record.TakeOver.Project == project
}
