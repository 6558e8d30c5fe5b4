package plan

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

// maxSuggestedWorkers keeps the suggested max_in_flight within the range of that key.
const maxSuggestedWorkers = 500_000

// maxInFlightNote suggests a limit for a service that says how many requests a container serves at once.
func maxInFlightNote(v *fsm.State, spec appspec.Spec, p Plan) string {
	advice := MaxInFlightAdvice(spec)
	if advice == "" || spec.Scale.Workers == 0 || p.Idle() || v.AtLevel() < fsm.ExplicitSettingsLevel {
		return ""
	}

	return "scale.workers limits nothing, so in an overload requests pile up in the containers; " +
		"to make them wait in the nodes, " + advice
}

// MaxInFlightAdvice names the line that limits a service's requests. It is empty if the service has a limit, or
// cannot have one. The line allows twice the workers, so that a worker's next request is already there.
func MaxInFlightAdvice(spec appspec.Spec) string {
	if spec.MaxInFlight != 0 || spec.Protocol == appspec.TCP || spec.RunOnce {
		return ""
	}

	const inCompose = " (in a Compose file, under x-orch)"
	if workers := spec.Scale.Workers; workers > 0 {
		return fmt.Sprintf("write 'max_in_flight: %d'", 2*min(workers, maxSuggestedWorkers)) + inCompose
	}
	return "write 'max_in_flight: N'" + inCompose + ", where N is twice the requests that a container serves at once"
}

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

// storesWorkerMark reports whether an apply of an unchanged spec would still let its service become a worker.
func storesWorkerMark(v *fsm.State, spec appspec.Spec) bool {
	sv, exists := v.Service(spec.Name)
	isMissing := exists && spec.Source.Marks.AllowsWorker && !sv.Newest().Marks.AllowsWorker
	return isMissing && v.AtLevel() >= fsm.ExplicitSettingsLevel
}

// storesSafeDefaultsMark reports whether an apply of an unchanged spec would still store SafeDefaults, or
// other UnsavedMounts.
func storesSafeDefaultsMark(v *fsm.State, spec appspec.Spec) bool {
	sv, exists := v.Service(spec.Name)
	marks, stored := spec.Source.Marks, sv.Newest().Marks
	if !exists || !marks.SafeDefaults || v.AtLevel() < fsm.SafeDefaultsLevel {
		return false
	}
	return !stored.SafeDefaults || (marks.Compose && marks.UnsavedMounts != stored.UnsavedMounts)
}

// workerNote explains the order of a worker's update, and names the way out.
func workerNote(v *fsm.State, spec appspec.Spec, p Plan) string {
	replaces := slices.ContainsFunc(p.Rows, func(row PlanRow) bool { return row.Action == "renew" })
	becomesWorker := p.StoresMarks && storesWorkerMark(v, spec)
	if !p.Worker || !(replaces || becomesWorker) {
		return ""
	}

	note := "it is a worker, because it has never listened: each container stops before its replacement starts"
	if v.StopsFirst(spec) {
		return note
	}
	return note + " (if two may run at once, set x-orch: {rollout: {order: start-first}})"
}

// graceNote says that Docker cannot change the stop timeout of a container.
func graceNote(v *fsm.State, spec appspec.Spec, p Plan) string {
	sv, _ := v.Service(spec.Name)
	keeps := slices.ContainsFunc(p.Rows, func(row PlanRow) bool { return row.Action == "keep" })
	if !keeps || spec.RunOnce || spec.Grace <= sv.Spec.Grace {
		return ""
	}

	return fmt.Sprintf("when Docker shuts down, only new containers get %s to stop: "+
		"'orchctl restart %s' replaces the others", appspec.FormatDuration(time.Duration(spec.Grace)), spec.Name)
}
