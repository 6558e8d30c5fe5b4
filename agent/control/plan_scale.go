package control

import (
	"context"
	"fmt"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

// scaleDelay is how long after the end of a second its scaling decision is made, so that the
// request counts from that second have been applied.
const scaleDelay = 20 * time.Millisecond

// scaleLoop runs autoscaling every second and whenever the state changes.
func (t *leaderTerm) scaleLoop(ctx context.Context) error {
	return t.runPasses(ctx, noKick, func(ctx context.Context) (time.Duration, error) {
		now := t.cfg.Now()
		err := t.proposeAll(ctx, planScale(t.views.View(), now))
		return time.Duration(1000-now%1000)*time.Millisecond + scaleDelay, err
	})
}

// planScale updates the desired replica count of each service for which it has changed. It uses
// only completed seconds, so any leader makes the same decision within the same second.
func planScale(v *fsm.State, now int64) []Action {
	var plan []Action
	limit := v.ScaleLimiter()
	for sv := range v.AwakeServices { // the others wake with the count that they had
		d := decideReplicas(sv, now)
		if volume, single := v.SingleWriter(sv.Spec); single && d.Desired > 1 {
			d.Desired, d.Reason = 1, fmt.Sprintf("volume %s allows only one writer", volume)
		}
		if allowed := limit(sv, d.Desired); allowed < d.Desired {
			d.Desired, d.Reason = allowed, "limited by the project's share or the cluster's addresses; "+d.Reason
		}

		before := sv.Decision.Desired
		if d.Desired == before {
			continue
		}
		if before > 0 && d.Desired > 0 { // not a start or a stop; the event has the counts only in its reason
			d.Reason = fmt.Sprintf("from %d to %s: %s", before, containerCount(d.Desired), d.Reason)
		}
		plan = append(plan, Action{fsm.Decide{Service: sv.Name, Seen: sv.Index, Decision: d}, d.Reason})
	}
	return limitActions(plan)
}

const removingReason = "the service is being removed"

// decideReplicas returns a service's desired replica count at now (ms). It scales up immediately,
// and down only after the lower count has been sufficient for the whole cooldown. The result is the
// maximum over the seconds of the cooldown, computed from the request counts in the state, so a new
// leader decides the same. A stored timer would not do: a slow decline would reset it at each step.
func decideReplicas(sv fsm.Service, now int64) fsm.Decision {
	d := fsm.Decision{At: now}
	if sv.Removing {
		d.Reason = removingReason
		return d
	}
	if sv.Stopped {
		d.Reason = fmt.Sprintf("stopped; run 'orchctl start %s' to start it", sv.Name)
		return d
	}

	sc, second := sv.Spec.Scale, now/1000-1
	d.Requests = sv.Requests(second*1000, time.Duration(sc.Window).Milliseconds())
	if sv.Manual != 0 {
		d.Desired, d.Reason = sv.Manual, fmt.Sprintf("manually scaled to %d", sv.Manual)
		return d
	}

	for _, metric := range scaleMetrics(sv.Spec) {
		now, peak := metric.windowSum(sv, second), metric.peakSum(sv, second)
		desired := metric.desiredReplicas(sc, peak)
		if desired <= d.Desired {
			continue
		}
		d.Desired = desired

		peakNote := ""
		if metric.desiredReplicas(sc, now) != desired {
			peakNote = fmt.Sprintf("; peak of %s in the last %s", metric.format(peak), appspec.FormatDuration(time.Duration(sc.Cooldown)))
		}
		d.Reason = fmt.Sprintf("%s in %s%s, %s per container",
			metric.formatWithUnit(now), appspec.FormatDuration(time.Duration(sc.Window)), peakNote, metric.target)
	}

	if sc.Min == sc.Max {
		d.Reason = "fixed at " + containerCount(d.Desired)
	}

	return d
}

// replicasForWindow returns the replica count that the window ending at second calls for.
func replicasForWindow(sv fsm.Service, second int64) (replicas int) {
	for _, metric := range scaleMetrics(sv.Spec) {
		replicas = max(replicas, metric.desiredReplicas(sv.Spec.Scale, metric.windowSum(sv, second)))
	}
	return replicas
}

// ScaleReason explains the replica count that the load up to now calls for.
func ScaleReason(sv fsm.Service, now int64) string { return decideReplicas(sv, now).Reason }
