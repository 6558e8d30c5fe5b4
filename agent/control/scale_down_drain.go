package control

import (
	"time"

	"orch/fsm"
)

// maxScaleDownDrain limits how long a container that autoscaling removes may finish its requests.
const maxScaleDownDrain = 10 * time.Minute

// drainDeadline returns the time (ms) at which a draining row is stopped even if it has requests. Scaling down
// is not urgent, so it waits for as long as a request may take. The extension is not stored, so it ends as soon
// as something waits for the row.
func drainDeadline(v *fsm.State, row fsm.Container) int64 {
	sv, _ := v.Service(row.Service)
	extension := min(time.Duration(sv.Spec.Timeout), maxScaleDownDrain) - time.Duration(sv.Spec.Drain)
	if extension <= 0 || !isAutoscaledAway(sv, row) || isStopAwaited(v, sv, row) {
		return row.DrainDeadline
	}
	return row.DrainDeadline + extension.Milliseconds()
}

// isAutoscaledAway reports whether a row is being removed, and autoscaling is the last thing that has changed
// its service.
func isAutoscaledAway(sv fsm.Service, row fsm.Container) bool {
	isRemoved := row.Desired == fsm.Draining && row.NextNode == "" && !row.Paused
	autoscales := sv.Spec.Scale.Min < sv.Spec.Scale.Max && sv.Manual == 0 && !sv.Stopped && !sv.Removing

	newest := sv.Newest()
	scaledLast := newest.Outcome != fsm.Rolling && sv.Decision.At > max(newest.Ended, row.Began)
	return isRemoved && autoscales && scaledLast
}

// isStopAwaited reports whether a draining row holds up a change of its node, volume, network or port, or the
// growth of its service.
func isStopAwaited(v *fsm.State, sv fsm.Service, row fsm.Container) bool {
	n, _ := v.Node(row.Node)
	if n.Leaving() || isDown(n.Status) || v.RowFrozen(row) || v.StopsFirst(sv.Spec) {
		return true
	}

	if row.OnDefaultNetwork || hasStaleVolume(v, row) || v.PortOwner(row.Port) != "" {
		return true
	}

	drainBegan := row.DrainDeadline - time.Duration(sv.Spec.Drain).Milliseconds()
	remaining := 0 // of the rows that the service had then
	for _, other := range v.Rows(sv.Name) {
		stays := other.Desired == fsm.Running || other.NextNode != ""
		wasAdded := other.Created > row.Created && other.Began > drainBegan
		if stays && !wasAdded {
			remaining++
		}
	}

	hasScaledUp := sv.Decision.Desired > remaining
	return hasScaledUp || remaining >= sv.Spec.Scale.Max // an update has lowered scale.max
}
