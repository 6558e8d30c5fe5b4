package api

import (
	"context"

	"orch/agent/internal/plan"
	"orch/fsm"
)

// unplacedLister is a StatusReporter that can ask the scheduler which containers no node can take.
type unplacedLister interface {
	// UnplacedRows returns the number of the first such container and the reason, by service.
	UnplacedRows(v *fsm.State) map[string]fsm.Container
}

func unplacedRows(status StatusReporter, v *fsm.State) map[string]fsm.Container {
	if l, ok := status.(unplacedLister); ok {
		return l.UnplacedRows(v)
	}
	return nil
}

func (s *Server) placementWarnings(ctx context.Context, v *fsm.State, spec fsm.Spec) []string {
	out := plan.PlacementWarnings(v, spec, unplacedRows(s.backend.Status, plan.StateWithSpec(v, spec)))
	if len(spec.Mounts) == 0 || s.backend.Mounts == nil {
		return out
	}
	return append(out, plan.MountWarnings(spec, s.backend.Mounts.AllowedMounts(ctx, false))...)
}
