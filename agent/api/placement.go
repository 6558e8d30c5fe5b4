package api

import (
	"context"
	"fmt"
	"maps"
	"slices"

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

// placementWarnings says why containers of a spec would not run, or not where it asks for.
func (s *Server) placementWarnings(ctx context.Context, v *fsm.State, spec fsm.Spec) (out []string) {
	if row, ok := unplacedRows(s.backend.Status, stateWithSpec(v, spec))[spec.Name]; ok {
		out = append(out, fmt.Sprintf("%s/%d cannot be placed: %s", spec.Name, row.Number, row.Reason))
	} else if labels := v.MissingLabels(spec); labels != "" {
		out = append(out, fmt.Sprintf("no node has %s: containers run only where they or their volumes already are", labels))
	}
	if len(spec.Mounts) == 0 || s.backend.Mounts == nil {
		return out
	}
	allowed := slices.Concat(slices.Collect(maps.Values(s.backend.Mounts.AllowedMounts(ctx, false)))...)
	for _, m := range spec.Mounts {
		if !slices.Contains(allowed, m.Source) {
			out = append(out, fmt.Sprintf("no node that responds allows mounting %s: start orchd with '--allow-mount %[1]s' on the nodes that have it", m.Source))
		}
	}
	return out
}
