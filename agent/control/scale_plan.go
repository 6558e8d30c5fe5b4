package control

import (
	"context"
	"fmt"
	"math"
	"strconv"
	"strings"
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

// headroomFactor is how many standard deviations of random arrivals scale.workers keeps spare workers for.
const headroomFactor = 1.5

// scaleMetric is one input to autoscaling. Its functions take the sum of value over the window.
type scaleMetric struct {
	value  func(fsm.Bucket) uint64
	needs  func(sum uint64) uint64 // containers, whatever scale.min and scale.max are
	format func(sum uint64) string
	unit   string
	target string // of one container
	// countsOnlyAPI is true if requests outside /api/ do not count.
	countsOnlyAPI bool
}

// scaleMetrics returns the autoscaling metrics of a service. The one that asks for the most
// containers wins.
func scaleMetrics(sp appspec.Spec) (all []scaleMetric) {
	sc := sp.Scale
	window := float64(time.Duration(sc.Window).Milliseconds())
	busy := func(b fsm.Bucket) uint64 { return b.Busy }
	mean := func(sum uint64) string {
		return strconv.FormatFloat(math.Round(float64(sum)/window*100)/100, 'f', -1, 64)
	}

	defaultsToRequests := sc.Workers == 0 && sc.InFlight == 0 && sc.CPU == 0
	if sc.RequestsPerContainer > 0 || defaultsToRequests {
		requests := scaleMetric{
			value:  func(b fsm.Bucket) uint64 { return b.Count },
			format: func(sum uint64) string { return strconv.FormatUint(sum, 10) },
			unit:   "requests", countsOnlyAPI: sc.Count != appspec.AllRequests,
		}
		all = append(all, requests.withTarget(float64(sc.RequestsPerContainer)))
	}

	if sc.Workers > 0 {
		all = append(all, scaleMetric{
			value: busy, format: mean, unit: "concurrent requests", target: workerCount(sc.Workers),
			needs: func(sum uint64) uint64 { return containersForLoad(float64(sum)/window, sc.Workers) },
		})
	}

	if sc.InFlight > 0 {
		inFlight := scaleMetric{value: busy, format: mean, unit: "concurrent requests"}
		all = append(all, inFlight.withTarget(float64(sc.InFlight)*window))
	}

	if sc.CPU > 0 {
		cpu := scaleMetric{value: func(b fsm.Bucket) uint64 { return b.Worked }, format: mean, unit: "CPUs in use"}
		all = append(all, cpu.withTarget(float64(sc.CPU)/100*sp.Resources.ScalingCPUs()*window))
	}

	return all
}

// withTarget gives a metric the original orchestrator's formula: one container, and one more for every
// perContainer of its sum.
func (m scaleMetric) withTarget(perContainer float64) scaleMetric {
	each := uint64(max(1, perContainer))
	m.needs = func(sum uint64) uint64 { return sum/each + 1 }
	m.target = m.format(each)
	return m
}

// containersForLoad returns the containers for a mean of load concurrent requests. Their number varies by
// the square root of that mean, so a small service needs a larger share of spare workers than a large one.
func containersForLoad(load float64, workers int) uint64 {
	needed := load + headroomFactor*math.Sqrt(load)
	return max(1, uint64(math.Ceil(needed/float64(workers))))
}

func workerCount(n int) string {
	if n == 1 {
		return "1 worker"
	}
	return strconv.Itoa(n) + " workers"
}

// formatWithUnit formats a window sum as, for example, "1 request" or "0.5 CPUs in use".
func (m scaleMetric) formatWithUnit(sum uint64) string {
	value := m.format(sum)
	if value == "1" {
		return "1 " + singularUnit.Replace(m.unit)
	}
	return value + " " + m.unit
}

var singularUnit = strings.NewReplacer("requests", "request", "CPUs", "CPU")

// desiredReplicas returns the replica count for a window sum, within scale.min and scale.max.
func (m scaleMetric) desiredReplicas(sc appspec.Scale, sum uint64) int {
	return int(min(max(m.needs(sum), uint64(max(0, sc.Min))), uint64(max(0, sc.Max))))
}

// windowSum returns the sum over the window that ends at second.
func (m scaleMetric) windowSum(sv fsm.Service, second int64) (sum uint64) {
	for _, b := range sv.Buckets {
		if b.Second > second-wholeSeconds(sv.Spec.Scale.Window) && b.Second <= second {
			sum += m.value(b)
		}
	}
	return sum
}

// peakSum returns the highest sum of all windows that end in the cooldown period up to second.
func (m scaleMetric) peakSum(sv fsm.Service, second int64) uint64 {
	window, cooldown := wholeSeconds(sv.Spec.Scale.Window), wholeSeconds(sv.Spec.Scale.Cooldown)
	var peak, sum uint64
	in, out := 0, 0 // b[out:in] are the buckets in sum
	b := sv.Buckets
	for end := second - max(1, cooldown) + 1; end <= second; end++ {
		for ; in < len(b) && b[in].Second <= end; in++ {
			sum += m.value(b[in])
		}
		for ; out < in && b[out].Second <= end-window; out++ {
			sum -= m.value(b[out])
		}
		peak = max(peak, sum)
	}
	return peak
}

func wholeSeconds(d appspec.Duration) int64 { return int64(time.Duration(d) / time.Second) }

// ExplainScale says in one sentence why a service has its number of containers. It returns "" if that
// number cannot change.
func ExplainScale(v *fsm.State, sv fsm.Service, now int64) string {
	scale := sv.Spec.Scale
	isFixed := scale.Min == scale.Max && (sv.Manual == 0 || sv.Manual == scale.Max)
	if isFixed || sv.Stopped || sv.Removing {
		return ""
	}
	if volume, single := v.SingleWriter(sv.Spec); single {
		return fmt.Sprintf("It stays at 1 container, because volume %s allows only one writer.", volume)
	}

	wanted := decideReplicas(sv, now).Desired
	if allowed := v.ScaleLimiter()(sv, wanted); allowed < wanted {
		return fmt.Sprintf("It needs %s, but its project's share or the cluster's addresses allow only %d.",
			containerCount(wanted), allowed)
	}
	if sv.Manual != 0 {
		return fmt.Sprintf("It was scaled to %s by hand, until you run 'orchctl scale %s auto'.",
			containerCount(wanted), sv.Name)
	}

	needed, load := describeLoad(sv, now/1000-1)
	sentence := fmt.Sprintf("The load of the last %s (%s) needs %s",
		appspec.FormatDuration(time.Duration(scale.Window)), load, containerCount(needed))

	switch {
	case needed > wanted:
		return fmt.Sprintf("%s, but scale.max is %d.", sentence, wanted)
	case needed == wanted:
		return sentence + "."
	case wanted == scale.Min:
		return fmt.Sprintf("%s, but scale.min is %d.", sentence, wanted)
	}
	return fmt.Sprintf("%s, but %d stay for %s after a peak.",
		sentence, wanted, appspec.FormatDuration(time.Duration(scale.Cooldown)))
}

// describeLoad describes the metric that needs the most containers in the window that ends at second.
func describeLoad(sv fsm.Service, second int64) (needed int, load string) {
	for _, metric := range scaleMetrics(sv.Spec) {
		sum := metric.windowSum(sv, second)
		containers := int(min(metric.needs(sum), math.MaxInt32))
		if containers <= needed {
			continue
		}

		needed = containers
		load = metric.formatWithUnit(sum)
		if metric.countsOnlyAPI {
			load += " under /api/"
		}
		load += ", at " + metric.target + " per container"
	}

	return needed, load
}
