package main

import (
	"strings"

	"orch/agent/api"
	"orch/cmd/orchctl/compose"
	"orch/fsm"
)

// noteStopFirst says that a new service is replaced stop-first because of its image. The plan of an
// update shows that for each container.
func noteStopFirst(p *api.Plan, spec fsm.Spec) {
	if p.Base != 0 || !spec.Source.Compose || spec.RunOnce || spec.Rollout.Order != fsm.StopFirst || !compose.IsStatefulImage(spec.Image) {
		return
	}
	note := "replaced stop-first, with a short pause, because its image keeps data"
	if len(spec.Volumes) == 0 { // a volume usually requires that order anyway
		note += " (to undo that, set x-orch: {rollout: {order: start-first}})"
	}
	p.Note = strings.TrimSuffix(note+"; "+p.Note, "; ")
}
