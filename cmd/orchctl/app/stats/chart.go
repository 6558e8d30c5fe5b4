package stats

import (
	"cmp"
	"fmt"
	"io"
	"math"
	"slices"
	"time"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
)

const (
	chartColumns = 60
	noFigure     = -1 // is below every figure
)

// writeChart draws a line for each figure, above a time axis. The period must have points.
func writeChart(w io.Writer, p api.StatsPeriod, withUsage bool) {
	var rates, failures, p95, cpu, memory chartLine
	var limit uint64
	for _, point := range p.Points {
		t, u := cmp.Or(point.Traffic, &api.Traffic{}), cmp.Or(point.Usage, &api.Usage{})
		rates.add(t.RequestRate, point.Traffic != nil)
		failures.add(float64(t.Errors), point.Traffic != nil)
		p95.add(t.P95MS, t.P95MS > 0)
		cpu.add(u.CPU, point.Usage != nil)
		memory.add(float64(u.PeakMemoryBytes), u.PeakMemoryBytes > 0)
		limit = max(limit, u.MemoryLimitBytes)
	}

	fmt.Fprintln(w)
	rates.write(w, "requests", 0, fmt.Sprintf("%.2f/s", slices.Max(rates)))
	failures.write(w, "failures", 0, fmt.Sprintf("%.0f per %s", slices.Max(failures), stepName(p)))
	p95.write(w, "p95", 0, formatPercentile(slices.Max(p95)))

	if withUsage {
		cpu.write(w, "CPU", 0, fmt.Sprintf("%.2f cores", slices.Max(cpu)))
		peak := binarySize(uint64(max(0, slices.Max(memory)))) + " in one container"
		if limit > 0 {
			peak += ", limit " + binarySize(limit)
		}
		memory.write(w, "memory", float64(limit), peak)
	}

	span, layout := p.Until.Sub(p.Since), "15:04"
	if span >= 24*time.Hour {
		layout = "Jan 02 15:04"
	}

	label := func(t time.Time) string { return t.Local().Format(layout) }
	left := (chartColumns - len(layout)) / 2
	axis := fmt.Sprintf("%-*s%s%*s", left, label(p.Since), label(p.Since.Add(span/2)),
		chartColumns-left-len(layout), label(p.Until))
	cli.Fprintf(w, "\t%s\n", cli.Cells(axis))
	fmt.Fprintln(w, "\t(_ is zero, and a blank was not measured)")
}

// chartLine has a figure, or noFigure, for each step.
type chartLine []float64

func (l *chartLine) add(figure float64, measured bool) {
	if !measured {
		figure = noFigure
	}
	*l = append(*l, figure)
}

// write draws the highest step of each column, so that one bad minute shows. A full block is the
// highest figure of the line, or limit if that is more.
func (l chartLine) write(w io.Writer, name string, limit float64, peak string) {
	blocks := []rune("_▁▂▃▄▅▆▇█")
	top := max(limit, slices.Max(l))

	columns := make([]rune, chartColumns)
	for i := range columns {
		from := i * len(l) / chartColumns
		to := max(from+1, (i+1)*len(l)/chartColumns)
		figure := slices.Max(l[from:to])
		switch {
		case figure < 0:
			columns[i] = ' '
		case figure == 0:
			columns[i] = blocks[0]
		default:
			columns[i] = blocks[int(math.Ceil(figure/top*float64(len(blocks)-1)))]
		}
	}

	peak = "max " + peak
	if slices.Max(l) == noFigure {
		peak = "-"
	}
	cli.Fprintf(w, "%s\t%s\t%s\n", name, cli.Cells(columns), peak)
}
