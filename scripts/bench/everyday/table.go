package main

import (
	"cmp"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
	"time"
)

const rowFormat = "%-28s %7v %8s %7s %7s %8s %6s %12s  %-8s %-6s %s"

// sample is the cost of one command. Its zero value means that nothing was measured.
type sample struct {
	wall, clientCPU, daemonCPU time.Duration
	requests, failedRequests   int // of the traffic during the command
	registryRequests           int
	lines, lostLines           int // of a followed log
	err                        error
}

// summarize returns the run with the median wall time, with the requests of all runs. One failure fails them all.
func summarize(runs []sample) sample {
	if len(runs) == 0 {
		return sample{}
	}

	sorted := slices.SortedFunc(slices.Values(runs), func(a, b sample) int { return cmp.Compare(a.wall, b.wall) })
	median := sorted[len(runs)/2]
	median.requests, median.failedRequests = 0, 0
	for _, s := range runs {
		if s.err != nil {
			return sample{err: s.err}
		}
		median.requests += s.requests
		median.failedRequests += s.failedRequests
	}
	return median
}

func (s sample) cpu() time.Duration      { return s.clientCPU + s.daemonCPU }
func (s sample) linesPerSecond() float64 { return float64(s.lines) / s.wall.Seconds() }

// target is the most that a command may cost.
type target struct {
	ratio     float64       // to Compose's wall time
	wait      time.Duration // is allowed on top of that
	coreShare float64       // of orchd, instead of a ratio
}

// row compares orch with Compose. The control is zero if Compose has no such command.
type row struct {
	name          string
	size          int
	target        target
	orch, control sample
}

func (r row) err() error {
	if r.orch.err == nil && r.control.err != nil {
		return fmt.Errorf("under Compose: %w", r.control.err)
	}
	return r.orch.err
}

// ratio compares a followed log by its lines a second, so that losing lines does not count as speed.
func (r row) ratio() float64 {
	if r.control.lines > 0 {
		return r.control.linesPerSecond() / r.orch.linesPerSecond()
	}
	return divide(r.orch.wall, r.control.wall)
}

// gap returns the cost over what the target allows, so up to 1 meets it, and the target as text. Both are zero for
// a row without a target.
func (r row) gap() (float64, string) {
	switch t := r.target; {
	case t.coreShare > 0:
		return divide(r.orch.daemonCPU, r.orch.wall) / t.coreShare, fmt.Sprintf("%g%% core", 100*t.coreShare)
	case r.control.wall == 0 || t.ratio == 0:
		return 0, ""
	case t.wait > 0:
		return divide(r.orch.wall-t.wait, r.control.wall) / t.ratio, fmt.Sprintf("%gx + %s", t.ratio, t.wait)
	default:
		return r.ratio() / t.ratio, fmt.Sprintf("%gx", t.ratio)
	}
}

func (r row) notes() (notes []string) {
	if r.orch.requests > 0 {
		notes = append(notes, fmt.Sprintf("%d of %d requests failed", r.orch.failedRequests, r.orch.requests))
	}
	if r.orch.registryRequests+r.control.registryRequests > 0 {
		notes = append(notes, fmt.Sprintf("%d registry requests, Compose %d",
			r.orch.registryRequests, r.control.registryRequests))
	}
	if r.control.lines > 0 {
		notes = append(notes, fmt.Sprintf("%.0f lines/s and %d lost, docker logs %.0f and %d",
			r.orch.linesPerSecond(), r.orch.lostLines, r.control.linesPerSecond(), r.control.lostLines))
	}
	if r.target.coreShare > 0 {
		notes = append(notes, fmt.Sprintf("%.1f%% of a core", 100*divide(r.orch.daemonCPU, r.orch.wall)))
	}
	return notes
}

func divide(a, b time.Duration) float64 { return float64(a) / float64(b) }

// format returns the row's line, and by which factor it misses its target or linear growth; up to 1 is no miss.
// small is the same row at the usual size, or zero.
func (r row) format(small row) (line string, miss float64) {
	if err := r.err(); err != nil {
		reason := strings.Join(strings.Fields(err.Error()), " ")
		return fmt.Sprintf(rowFormat, r.name, r.size, "-", "-", "-", "-", "-", "-", "-", "FAILED", reason), math.Inf(1)
	}

	seconds := func(d time.Duration) string { return fmt.Sprintf("%.3f", d.Seconds()) }
	control, ratio, growth, verdict := "-", "-", "-", "-"
	if r.control.wall > 0 {
		control, ratio = seconds(r.control.wall), fmt.Sprintf("%.2f", r.ratio())
	}

	miss, target := r.gap()
	if r.orch.failedRequests > 0 {
		miss = math.MaxFloat64
	}
	if miss > 1 {
		verdict = "MISSED"
	} else if target != "" {
		verdict = "met"
	}

	notes := r.notes()
	if small.orch.wall > 0 {
		cpuGrowth := divide(r.orch.cpu(), small.orch.cpu())
		growth = fmt.Sprintf("%.1f / %.1f", divide(r.orch.wall, small.orch.wall), cpuGrowth)
		if excess := cpuGrowth * float64(small.size) / float64(r.size); excess > 1 {
			notes = append(notes, "CPU GROWS FASTER THAN THE SIZE")
			miss = max(miss, excess)
		}
	}

	line = fmt.Sprintf(rowFormat, r.name, r.size, seconds(r.orch.wall), seconds(r.orch.clientCPU),
		seconds(r.orch.daemonCPU), control, ratio, growth, cmp.Or(target, "-"), verdict, strings.Join(notes, "; "))
	return strings.TrimSpace(line), miss
}

// table prints rows as they are added.
type table struct {
	out    io.Writer
	rows   []row
	misses []missedRow
}

type missedRow struct {
	line   string
	factor float64
}

func (t *table) printHeader() {
	fmt.Fprintf(t.out, rowFormat+"\n",
		"row", "size", "orch", "client", "daemon", "Compose", "ratio", "growth", "target", "result", "notes")
}

func (t *table) add(r row) {
	var small row
	if i := slices.IndexFunc(t.rows, func(earlier row) bool { return earlier.name == r.name }); i >= 0 {
		small = t.rows[i]
	}
	t.rows = append(t.rows, r)

	line, miss := r.format(small)
	fmt.Fprintln(t.out, line)
	if miss > 1 {
		t.misses = append(t.misses, missedRow{line, miss})
	}
}

// printGaps repeats the rows that have failed or missed a target. It returns an error if any has failed.
func (t *table) printGaps() error {
	fmt.Fprintf(t.out, "%d of %d rows have a gap. The worst come first:\n", len(t.misses), len(t.rows))
	t.printHeader()
	slices.SortStableFunc(t.misses, func(a, b missedRow) int { return cmp.Compare(b.factor, a.factor) })
	for _, m := range t.misses {
		fmt.Fprintln(t.out, m.line)
	}

	for _, r := range t.rows {
		if err := r.err(); err != nil {
			return fmt.Errorf("%s failed at size %d: %w", r.name, r.size, err)
		}
	}
	return nil
}
