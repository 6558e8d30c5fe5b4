package control

import (
	"context"
	"fmt"
	"time"

	"orch/fsm"
)

// scaleDelay is how long after a second's end its decision is made, so that the
// counts stamped within it have been applied.
const scaleDelay = 20 * time.Millisecond

// scaleLoop decides each second, and at once after the table has changed.
func (t *leaderTerm) scaleLoop(ctx context.Context) error {
	return t.runPasses(ctx, noKick, func(ctx context.Context) (time.Duration, error) {
		now := t.cfg.Now()
		err := t.proposeAll(ctx, planScale(t.views.View(), now))
		return time.Duration(1000-now%1000)*time.Millisecond + scaleDelay, err
	})
}

// planScale decides how many containers each service shall have, where that is not
// what was decided last. It looks at whole seconds that are over, so that any
// leader that looks within the same second decides the same.
func planScale(v *fsm.State, now int64) []Action {
	var plan []Action
	for _, sv := range v.Services {
		d := decideReplicas(sv, now)
		if volume, single := v.SingleWriter(sv.Spec); single && d.Desired > 1 {
			d.Desired, d.Reason = 1, fmt.Sprintf("volume %s has one writer", volume)
		}
		if d.Desired != sv.Decision.Desired {
			plan = append(plan, Action{fsm.Decide{Service: sv.Name, Seen: sv.Index, Decision: d}, d.Reason})
		}
	}
	return limitActions(plan)
}

// decideReplicas is the number of containers a service shall have at now (ms): up at once,
// down only after the lower number has been right for the cooldown on end. It is
// the highest want of the seconds of the cooldown, so nothing is remembered.
func decideReplicas(sv fsm.Service, now int64) fsm.Decision {
	d := fsm.Decision{At: now}
	if sv.Removing {
		d.Reason = "the service is to be removed"
		return d
	}
	if sv.Stopped {
		d.Reason = fmt.Sprintf("stopped; 'orchctl start %s' starts it", sv.Name)
		return d
	}
	sc, second := sv.Spec.Scale, now/1000-1
	d.Requests = sv.Requests(second*1000, time.Duration(sc.Window).Milliseconds())
	if sv.Manual != 0 {
		d.Desired, d.Reason = sv.Manual, fmt.Sprintf("%d by hand", sv.Manual)
		return d
	}
	for _, x := range scaleMetrics(sv.Spec) {
		now, peak := x.windowSum(sv, second), x.peakSum(sv, second)
		desired := x.desiredReplicas(sc, peak)
		if desired <= d.Desired {
			continue
		}
		d.Desired = desired
		busiest := ""
		if x.desiredReplicas(sc, now) != desired {
			busiest = fmt.Sprintf("; %s in the busiest of the last %s", x.format(peak), time.Duration(sc.Cooldown))
		}
		d.Reason = fmt.Sprintf("%s %s in %s%s, %s a container", x.format(now), x.unit, time.Duration(sc.Window), busiest, x.format(x.perContainer))
	}
	return d
}

// replicasForWindow is how many containers the window that ends with second calls for.
func replicasForWindow(sv fsm.Service, second int64) (most int) {
	for _, x := range scaleMetrics(sv.Spec) {
		most = max(most, x.desiredReplicas(sv.Spec.Scale, x.windowSum(sv, second)))
	}
	return most
}

// Wanted says how many containers a service is to have by the requests until now, and why.
func Wanted(sv fsm.Service, now int64) string { return decideReplicas(sv, now).Reason }
