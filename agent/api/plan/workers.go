package plan

import (
	"fmt"
	"slices"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

// storesWorkerMark reports whether an apply of an unchanged spec would still let its service become a worker.
func storesWorkerMark(v *fsm.State, spec appspec.Spec) bool {
	sv, exists := v.Service(spec.Name)
	isMissing := exists && spec.Source.Marks.AllowsWorker && !sv.Newest().Marks.AllowsWorker
	return isMissing && v.AtLevel() >= fsm.ExplicitSettingsLevel
}

// workerNote explains the order of a worker's update, and names the way out.
func workerNote(v *fsm.State, spec appspec.Spec, p Plan) string {
	replaces := slices.ContainsFunc(p.Rows, func(row PlanRow) bool { return row.Action == "renew" })
	if !p.Worker || !(replaces || p.StoresMarks) {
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
