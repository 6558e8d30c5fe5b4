package main

import (
	"slices"
	"time"
)

const (
	// allowedLateShare is the share of late requests that the model accepts.
	allowedLateShare = 0.005
	// modelStartTime adds the start of the container and its first check.
	modelStartTime = loadingTime + 2*time.Second
	targetStep     = 10
)

// queueModel tunes the policies that scale.workers competes with. It knows every request in advance, which
// no user does, and lets all workers share one queue.
type queueModel struct {
	samples []sample
	period  window
	spacing time.Duration // between the responses of one busy container
}

func newQueueModel(c benchCase, seed uint64) queueModel {
	period, _ := findPhase(c.phases, scored)
	return queueModel{schedule(c, seed), period, c.work / time.Duration(c.workers)}
}

// bestCount returns the lowest fixed count that suffices.
func (m queueModel) bestCount() int {
	count := minReplicas
	for count < maxReplicas && !m.suffices(slices.Repeat([]int{count}, wholeSeconds(m.period.to))) {
		count++
	}
	return count
}

// bestTarget returns the highest requests_per_container that suffices, which is the cheapest.
func (m queueModel) bestTarget() int {
	target := int(originalWindow / m.spacing)
	for target > targetStep && !m.suffices(m.originalReplicas(target)) {
		target -= targetStep
	}
	return target
}

// originalReplicas returns how many containers serve in each second under the original rule.
func (m queueModel) originalReplicas(target int) []int {
	length, span := wholeSeconds(m.period.to), wholeSeconds(originalWindow)
	requests := make([]int, length)
	for _, s := range m.samples {
		requests[wholeSeconds(s.at)]++
	}

	var wanted, desired, serving []int
	for second := range length {
		count := sum(lastValues(requests[:second], span))/target + 1
		wanted = append(wanted, min(max(count, minReplicas), maxReplicas))
		desired = append(desired, slices.Max(lastValues(wanted, span)))
		serving = append(serving, slices.Min(lastValues(desired, wholeSeconds(modelStartTime)+1)))
	}
	return serving
}

// suffices reports whether few enough requests are late, given the containers of each second.
func (m queueModel) suffices(replicas []int) bool {
	var sent, late float64
	var nextStart time.Duration
	for _, s := range m.samples {
		if !m.period.contains(s.at) {
			continue
		}

		sent++
		if nextStart-s.at > delayLimit {
			late++
		}
		nextStart = max(nextStart, s.at) + m.spacing/time.Duration(replicas[wholeSeconds(s.at)])
	}
	return late <= allowedLateShare*sent
}

func wholeSeconds(d time.Duration) int { return int(d / time.Second) }

func lastValues(values []int, n int) []int { return values[max(0, len(values)-n):] }

func sum(values []int) (total int) {
	for _, v := range values {
		total += v
	}
	return total
}
