package main

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"time"
)

// printReport prints the medians of a workload and their ratios to those of basePeer.
func printReport(out io.Writer, l workload, basePeer string, peers []*childProcess, results map[string][]measurement) {
	memory := "RSS MiB"
	if l.backgroundRole != "" {
		memory = "RSS added"
	}
	fmt.Fprintf(out, "\n%s: %s, medians of %d\n", l.name, l.description, len(results[peers[0].name]))
	fmt.Fprintf(out, "  %-8s %9s %6s  %9s %9s %6s  %8s %6s  %8s %7s\n", "", "req/s", "ratio", "p50", "p99", "ratio", "CPU µs", "ratio",
		memory, "failed")
	base, compare := results[basePeer]
	for _, p := range peers {
		rs := results[p.name]
		rate, tail, cpu := medianRatio(base, rs, measurement.rate, compare), medianRatio(base, rs, measurement.tailLatency, compare), medianRatio(base, rs, measurement.cpuPerRequest, compare)
		failed := 0
		for _, r := range rs {
			failed += r.failed
		}
		fmt.Fprintf(out, "  %-8s %9.0f %6s  %9v %9v %6s  %8.1f %6s  %8.1f %7d\n", p.name,
			medianOf(rs, measurement.rate), rate, time.Duration(medianOf(rs, measurement.medianLatency)).Round(time.Microsecond),
			time.Duration(medianOf(rs, measurement.tailLatency)).Round(time.Microsecond), tail,
			medianOf(rs, measurement.cpuPerRequest), cpu, medianOf(rs, measurement.memory), failed)
	}
}

func (m measurement) rate() float64          { return m.perSecond }
func (m measurement) medianLatency() float64 { return float64(m.p50) }
func (m measurement) tailLatency() float64   { return float64(m.p99) }
func (m measurement) cpuPerRequest() float64 { return m.cpu }
func (m measurement) memory() float64        { return m.rss }

// medianRatio returns the median of the per-round ratios, so that other load on the machine during
// a round affects both sides.
func medianRatio(base, rs []measurement, of func(measurement) float64, compare bool) string {
	if !compare {
		return ""
	}
	var all []float64
	for i, r := range rs {
		all = append(all, of(r)/max(of(base[i]), 1e-9))
	}
	return fmt.Sprintf("%.2f", medianValue(all))
}

func medianOf(rs []measurement, of func(measurement) float64) float64 {
	var all []float64
	for _, r := range rs {
		all = append(all, of(r))
	}
	return medianValue(all)
}

func medianValue(x []float64) float64 {
	slices.SortFunc(x, cmp.Compare[float64])
	if n := len(x); n%2 == 0 {
		return (x[n/2-1] + x[n/2]) / 2
	}
	return x[len(x)/2]
}
