package control

import (
	"math"
	"strconv"
	"time"

	"orch/fsm"
)

// scaleMetric is one thing that calls for containers: one for each so much of it in the window, and
// one.
type scaleMetric struct {
	value        func(fsm.Bucket) uint64
	perContainer uint64
	unit         string
	format       func(sum uint64) string
}

// scaleMetrics are what the scale of a service goes by; the one that calls for most counts.
func scaleMetrics(sp fsm.Spec) (all []scaleMetric) {
	sc := sp.Scale
	window := float64(time.Duration(sc.Window).Milliseconds())
	mean := func(sum uint64) string {
		return strconv.FormatFloat(math.Round(float64(sum)/window*100)/100, 'f', -1, 64)
	}
	if sc.RequestsPerContainer > 0 || sc.InFlight == 0 && sc.CPU == 0 {
		all = append(all, scaleMetric{func(b fsm.Bucket) uint64 { return b.Count }, uint64(max(1, sc.RequestsPerContainer)), "requests",
			func(sum uint64) string { return strconv.FormatUint(sum, 10) }})
	}
	if sc.InFlight > 0 {
		all = append(all, scaleMetric{func(b fsm.Bucket) uint64 { return b.Busy }, uint64(float64(sc.InFlight) * window), "requests at a time", mean})
	}
	if sc.CPU > 0 {
		each := float64(sc.CPU) / 100 * sp.Resources.CPUs * window
		all = append(all, scaleMetric{func(b fsm.Bucket) uint64 { return b.Worked }, uint64(max(1, each)), "processors at work", mean})
	}
	return all
}

// desiredReplicas is the original orchestrator's rule.
func (d scaleMetric) desiredReplicas(sc fsm.Scale, sum uint64) int {
	return int(min(max(sum/d.perContainer+1, uint64(max(0, sc.Min))), uint64(max(0, sc.Max))))
}

// windowSum is the sum of the window that ends with second.
func (d scaleMetric) windowSum(sv fsm.Service, second int64) (sum uint64) {
	for _, b := range sv.Buckets {
		if b.Second > second-wholeSeconds(sv.Spec.Scale.Window) && b.Second <= second {
			sum += d.value(b)
		}
	}
	return sum
}

// peakSum is the highest sum of all windows that end within the cooldown up to second.
func (d scaleMetric) peakSum(sv fsm.Service, second int64) uint64 {
	window, cooldown := wholeSeconds(sv.Spec.Scale.Window), wholeSeconds(sv.Spec.Scale.Cooldown)
	var peak, sum uint64
	in, out := 0, 0 // buckets before in are in the sum, those before out have left it
	b := sv.Buckets
	for end := second - max(1, cooldown) + 1; end <= second; end++ {
		for ; in < len(b) && b[in].Second <= end; in++ {
			sum += d.value(b[in])
		}
		for ; out < in && b[out].Second <= end-window; out++ {
			sum -= d.value(b[out])
		}
		peak = max(peak, sum)
	}
	return peak
}

func wholeSeconds(d fsm.Duration) int64 { return int64(time.Duration(d) / time.Second) }
