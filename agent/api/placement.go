package api

import (
	"context"

	"orch/agent/api/plan"
	"orch/fsm"
	"orch/fsm/appspec"
)

// UnplacedLister asks the scheduler which containers no node can take.
type UnplacedLister interface {
	// UnplacedRows returns the number of the first such container and the reason, by service.
	UnplacedRows(v *fsm.State) map[string]fsm.Container
}

// unplacedRows asks about the whole state where it can, because other projects take up room too.
func (s *Server) unplacedRows(v *fsm.State) map[string]fsm.Container {
	if s.backend.Unplaced == nil {
		return nil
	}
	if s.scope != nil && v == s.scope.View() {
		v = s.scope.StateReader.View()
	}
	return s.backend.Unplaced.UnplacedRows(v)
}

func (s *Server) placementWarnings(ctx context.Context, v *fsm.State, spec appspec.Spec) []string {
	out := plan.PlacementWarnings(v, spec, s.unplacedRows(plan.StateWithSpec(v, spec)))
	if len(spec.Mounts) == 0 || s.backend.Mounts == nil {
		return out
	}
	const onlyThisNode = false
	return append(out, plan.MountWarnings(spec, s.backend.Mounts.AllowedMounts(ctx, onlyThisNode))...)
}
