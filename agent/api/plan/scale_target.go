package plan

import (
	"fmt"
	"time"

	"orch/fsm/appspec"
)

// scaleTargetNote advises a target for a range of replicas that has none. The default suits only acts.
func scaleTargetNote(spec appspec.Spec, p Plan) string {
	scale := spec.Scale
	if !spec.Source.DefaultTarget || scale.Min == scale.Max || p.Revision == p.Base {
		return ""
	}

	counted := "requests under /api/"
	if scale.Count == appspec.AllRequests {
		counted = "requests"
	}

	return fmt.Sprintf("scale has no target, so it adds a container for every %d %s in %s; "+
		"write 'scale: {min: %d, max: %d, workers: N}', where N is how many requests a container serves at once, "+
		"or choose another target from docs/scaling.md",
		scale.RequestsPerContainer, counted, appspec.FormatDuration(time.Duration(scale.Window)), scale.Min, scale.Max)
}
