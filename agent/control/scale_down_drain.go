package control

import (
	"slices"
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
	if extension <= 0 || !followsAutoscaling(sv, row) || isStopAwaited(v, sv, row) {
		return row.DrainDeadline
	}
	return row.DrainDeadline + extension.Milliseconds()
}

// followsAutoscaling reports whether a row is being removed or moved, and autoscaling is the last thing that has
// changed its service. Moves count, because scaling down often leaves the nodes to be rebalanced.
func followsAutoscaling(sv fsm.Service, row fsm.Container) bool {
	leavesNode := row.Desired == fsm.Draining && row.NextNode != row.Node && !row.Paused
	autoscales := sv.Spec.Scale.Min < sv.Spec.Scale.Max && sv.Manual == 0 && !sv.Stopped && !sv.Removing
	return leavesNode && autoscales && hasScaledSinceUpdate(sv)
}

// hasScaledSinceUpdate ignores revisions that replace no container, such as one with another target.
func hasScaledSinceUpdate(sv fsm.Service) bool {
	for _, r := range slices.Backward(sv.Revisions) {
		if r.Build != sv.Newest().Build {
			return false
		}
		if r.Outcome == fsm.Good && sv.Decision.At > r.Ended {
			return true
		}
	}
	return false
}

// isStopAwaited reports whether a draining row holds up a change of its node, volume, network or port, or the
// growth of its service.
func isStopAwaited(v *fsm.State, sv fsm.Service, row fsm.Container) bool {
	n, _ := v.Node(row.Node)
	if n.Leaving() || isDown(n.Status) || v.RowFrozen(row) || v.ServiceStopsFirst(sv) {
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

	return sv.Decision.Desired > remaining
}
