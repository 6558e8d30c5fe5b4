package plan

import (
	"fmt"
	"strings"

	"orch/fsm"
	"orch/fsm/appspec"
)

// avoidPause names the keys with which a stop-first service would keep serving during an update, as
// its kind of file spells them.
func avoidPause(after *fsm.State, spec appspec.Spec, rows int) string {
	key := func(yaml string) string {
		if spec.Source.Compose {
			return "x-orch: {" + yaml + "}"
		}
		return yaml
	}

	volume, required := after.RequiredVolume(spec)
	switch {
	case min(rows, spec.Scale.Max) > 1:
		return "set " + key("rollout: {parallel: 1}")
	case spec.HasScope(appspec.ScopeReplica):
		return "run several replicas, with " + key("scale: {min: 2, max: 2}")
	case !required && spec.Source.Compose:
		return "if two containers may run at once, set " + key("rollout: {order: start-first}")
	case !required:
		return "if two containers may run at once, remove rollout.order"
	}

	var volumes []string
	for _, x := range spec.Volumes {
		if scope := after.ScopeOf(x); x.Name == volume || scope == appspec.ScopeCluster {
			volumes = append(volumes, x.Name)
		}
	}

	advice := fmt.Sprintf("if two containers may write to %s at once (never a database's files), "+
		"set %s on the service, and %s on any volume that has no scope",
		strings.Join(volumes, " and "), key("scale: {max: 2, cpu: 60}"), key("scope: cluster"))
	if spec.Rollout.Order == appspec.StopFirst {
		advice += ", and remove rollout.order"
	}

	return advice
}
