package control

import (
	"context"
	"fmt"
	"time"

	"orch/fsm"
)

// scaleSpare is how long after a second's end its decision is made, so that the
// counts stamped within it have been applied.
const scaleSpare = 20 * time.Millisecond

// scale decides each second, and at once after the table has changed.
func (t *term) scale(ctx context.Context) error {
	return t.every(ctx, noKick, func(ctx context.Context) (time.Duration, error) {
		now := t.cfg.Now()
		err := t.do(ctx, planScale(t.views.View(), now))
		return time.Duration(1000-now%1000)*time.Millisecond + scaleSpare, err
	})
}

// planScale decides how many containers each service shall have, where that is not
// what was decided last. It looks at whole seconds that are over, so that any
// leader that looks within the same second decides the same.
func planScale(v *fsm.State, now int64) []Action {
	var plan []Action
	for _, sv := range v.Services {
		d := decide(sv, now)
		if volume, single := v.SingleWriter(sv.Spec); single && d.Desired > 1 {
			d.Desired, d.Reason = 1, fmt.Sprintf("volume %s has one writer", volume)
		}
		if d.Desired != sv.Decision.Desired {
			plan = append(plan, Action{fsm.Decide{Service: sv.Name, Seen: sv.Index, Decision: d}, d.Reason})
		}
	}
	return bounded(plan)
}

// decide is the number of containers a service shall have at now (ms): up at once,
// down only after the lower number has been right for the cooldown on end. It is
// the highest want of the seconds of the cooldown, so nothing is remembered.
func decide(sv fsm.Service, now int64) fsm.Decision {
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
	for _, x := range demands(sv.Spec) {
		now, peak := x.until(sv, second), x.peak(sv, second)
		desired := x.want(sc, peak)
		if desired <= d.Desired {
			continue
		}
		d.Desired = desired
		busiest := ""
		if x.want(sc, now) != desired {
			busiest = fmt.Sprintf("; %s in the busiest of the last %s", x.show(peak), time.Duration(sc.Cooldown))
		}
		d.Reason = fmt.Sprintf("%s %s in %s%s, %s a container", x.show(now), x.what, time.Duration(sc.Window), busiest, x.show(x.each))
	}
	return d
}

// wanted is how many containers the window that ends with second calls for.
func wanted(sv fsm.Service, second int64) (most int) {
	for _, x := range demands(sv.Spec) {
		most = max(most, x.want(sv.Spec.Scale, x.until(sv, second)))
	}
	return most
}

// Wanted says how many containers a service is to have by the requests until now, and why.
func Wanted(sv fsm.Service, now int64) string { return decide(sv, now).Reason }
