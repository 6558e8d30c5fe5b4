package control

import (
	"errors"
	"slices"
	"time"

	"orch/fsm"
)

// maxExcusedWait is how long after a step of a planned pause it explains slow checks of other services.
// It is the default of --planned-hold, after which their calls no longer wait.
const maxExcusedWait = time.Minute

// waitsForNeighbor reports whether a healthy row's check may have timed out only because it calls
// another service of its project that pauses as planned, as nginx's check does for its upstream.
func waitsForNeighbor(v *fsm.State, row fsm.Container, err error, now int64) bool {
	var unhealthy *Unhealthy
	if !row.Status || !errors.As(err, &unhealthy) || !unhealthy.Silent || unhealthy.dialFailed {
		return false
	}
	own, _ := v.Service(row.Service)
	return slices.ContainsFunc(v.Containers, func(other fsm.Container) bool {
		if now-max(other.Began, other.DrainDeadline) >= maxExcusedWait.Milliseconds() {
			return false
		}
		sv, _ := v.Service(other.Service)
		return sv.Name != own.Name && sv.Spec.Project == own.Spec.Project && !sv.Stopped && v.ExpectsContainer(sv)
	})
}
