package control

import (
	"math"
	"strconv"
	"strings"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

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
