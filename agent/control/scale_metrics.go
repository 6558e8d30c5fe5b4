package control

import (
	"math"
	"strconv"
	"strings"
	"time"

	"orch/fsm"
)

// scaleMetric is one input to autoscaling. It asks for one container, plus one more for every
// perContainer of its sum over the window.
type scaleMetric struct {
	value        func(fsm.Bucket) uint64
	perContainer uint64
	unit         string
	format       func(sum uint64) string
}

// scaleMetrics returns the autoscaling metrics of a service. The one that asks for the most
// containers wins.
func scaleMetrics(sp fsm.Spec) (all []scaleMetric) {
	sc := sp.Scale
	window := float64(time.Duration(sc.Window).Milliseconds())
	mean := func(sum uint64) string {
		return strconv.FormatFloat(math.Round(float64(sum)/window*100)/100, 'f', -1, 64)
	}

	defaultsToRequests := sc.InFlight == 0 && sc.CPU == 0
	if sc.RequestsPerContainer > 0 || defaultsToRequests {
		all = append(all, scaleMetric{func(b fsm.Bucket) uint64 { return b.Count }, uint64(max(1, sc.RequestsPerContainer)), "requests",
			func(sum uint64) string { return strconv.FormatUint(sum, 10) }})
	}
	if sc.InFlight > 0 {
		all = append(all, scaleMetric{func(b fsm.Bucket) uint64 { return b.Busy }, uint64(float64(sc.InFlight) * window),
			"concurrent requests", mean})
	}
	if sc.CPU > 0 {
		each := float64(sc.CPU) / 100 * sp.Resources.ScalingCPUs() * window
		all = append(all, scaleMetric{func(b fsm.Bucket) uint64 { return b.Worked }, uint64(max(1, each)), "CPUs in use", mean})
	}

	return all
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

// desiredReplicas returns the replica count for a window sum, using the original orchestrator's
// formula.
func (m scaleMetric) desiredReplicas(sc fsm.Scale, sum uint64) int {
	return int(min(max(sum/m.perContainer+1, uint64(max(0, sc.Min))), uint64(max(0, sc.Max))))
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

func wholeSeconds(d fsm.Duration) int64 { return int64(time.Duration(d) / time.Second) }
