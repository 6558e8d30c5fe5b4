package main

import (
	"math"
	"slices"
	"time"

	"orch/scripts/testkit/testcluster"
)

const (
	// A request suffers if it fails, or takes longer than this.
	latencyLimit = time.Second
	// A request is late if it fails, or takes this much longer than its work.
	delayLimit = 500 * time.Millisecond
	// A second is normal if at most this share of its requests suffer.
	normalShare = 0.1
	// A service has recovered only if it ends the run with this much normal time.
	minNormalTime = 5 * time.Second

	// never is the latency of a failed request, and the recovery time of a service that did not recover.
	never = time.Duration(math.MaxInt64)
)

// score describes the requests that were sent in the scored phase.
type score struct {
	sent, failed, suffered int

	median     time.Duration // of the served requests
	p99        time.Duration // of all requests, so that failing quickly does not improve it
	lag        time.Duration // the 99th percentile
	throughput float64       // successful responses per second in the phase, whenever they were requested
}

func (s sample) suffered() bool { return !s.served || s.took > latencyLimit }

// window is a period since the start of the traffic.
type window struct{ from, to time.Duration }

func (w window) contains(at time.Duration) bool { return w.from <= at && at < w.to }

// findPhase returns the period from the first phase of a kind to the end of the last.
func findPhase(phases []phase, kind phaseKind) (period window, found bool) {
	var start time.Duration
	for _, p := range phases {
		if p.kind == kind {
			if !found {
				period.from = start
			}
			period.to, found = start+p.length, true
		}
		start += p.length
	}
	return period, found
}

func scoreSamples(samples []sample, w window) score {
	var result score
	var latencies, lags []time.Duration
	completed := 0
	for _, s := range samples {
		if s.served && w.contains(s.at+s.took) {
			completed++
		}
		if s.slow || !w.contains(s.at) {
			continue
		}

		result.sent++
		lags = append(lags, s.lag)
		if s.suffered() {
			result.suffered++
		}
		if s.served {
			latencies = append(latencies, s.took)
		}
	}

	result.failed = result.sent - len(latencies)
	result.median = percentile(latencies, 50)
	result.p99 = percentile(append(latencies, slices.Repeat([]time.Duration{never}, result.failed)...), 99)
	result.lag = percentile(lags, 99)
	result.throughput = float64(completed) / (w.to - w.from).Seconds()
	return result
}

// percentile uses the nearest rank.
func percentile(values []time.Duration, percent int) time.Duration {
	if len(values) == 0 {
		return never
	}
	return slices.Sorted(slices.Values(values))[(len(values)*percent-1)/100]
}

// timeUntilNormal returns how far into w the last second ends that is not normal.
func timeUntilNormal(samples []sample, w window) time.Duration {
	normalFrom := w.from
	for at := w.from; at < w.to; at += time.Second {
		second := scoreSamples(samples, window{at, at + time.Second})
		if float64(second.suffered) > normalShare*float64(second.sent) {
			normalFrom = at + time.Second
		}
	}

	if w.to-normalFrom < minNormalTime {
		return never
	}
	return normalFrom - w.from
}

// selectSamples returns the samples for which selected is true.
func selectSamples(samples []sample, selected func(sample) bool) []sample {
	return slices.DeleteFunc(slices.Clone(samples), func(s sample) bool { return !selected(s) })
}

// countFailures returns how many of the selected requests failed, and how many there were.
func countFailures(samples []sample, selected func(sample) bool) (failed, sent int) {
	for _, s := range samples {
		if !selected(s) {
			continue
		}

		sent++
		if !s.served {
			failed++
		}
	}
	return failed, sent
}

// timeUntilLastFailure returns how far into w a client last saw a failure, or 0 if all failures came before w.
func timeUntilLastFailure(samples []sample, w window) time.Duration {
	last := w.from
	for _, s := range samples {
		if !s.served {
			last = max(last, s.at+s.took)
		}
	}

	if w.to-last < minNormalTime {
		return never
	}
	return last - w.from
}

type containerChanges struct {
	started  int // includes stand-ins that were removed again
	replaced int // of the first containers; includes restarts
}

// countChanges compares successive lists of a service's containers.
func countChanges(history [][]testcluster.Row) containerChanges {
	changes := containerChanges{replaced: countMissing(history[0], history[len(history)-1])}
	for i := 1; i < len(history); i++ {
		changes.started += countMissing(history[i], history[i-1])
	}
	return changes
}

// countUnhealthy returns how many containers of the first list are out of rotation in any list.
func countUnhealthy(history [][]testcluster.Row) int {
	unhealthy := slices.DeleteFunc(slices.Concat(history...), func(r testcluster.Row) bool { return r.Status })
	return len(history[0]) - countMissing(history[0], unhealthy)
}

// countMissing returns how many containers of rows are not in others.
func countMissing(rows, others []testcluster.Row) (missing int) {
	for _, r := range rows {
		isSame := func(other testcluster.Row) bool { return other.Addr == r.Addr && other.Generation == r.Generation }
		if !slices.ContainsFunc(others, isSame) {
			missing++
		}
	}
	return missing
}

// countLate returns how many requests of w failed, or lost more than delayLimit beyond their work.
func countLate(samples []sample, w window, work time.Duration) (late int) {
	for _, s := range samples {
		if w.contains(s.at) && (!s.served || s.took-work > delayLimit) {
			late++
		}
	}
	return late
}

// containerCount is the number of containers from a time on, including those that start or drain.
type containerCount struct {
	at    time.Duration
	count int
}

type containerUsage struct {
	seconds      float64
	fewest, most int
}

// sumContainers adds up the counts within w. Each lasts until the next.
func sumContainers(counts []containerCount, w window) containerUsage {
	usage := containerUsage{fewest: math.MaxInt}
	for i, c := range counts {
		end := w.to
		if i+1 < len(counts) {
			end = min(end, counts[i+1].at)
		}

		if length := end - max(c.at, w.from); length > 0 {
			usage.seconds += float64(c.count) * length.Seconds()
			usage.fewest, usage.most = min(usage.fewest, c.count), max(usage.most, c.count)
		}
	}
	return usage
}
