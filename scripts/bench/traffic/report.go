package main

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
	"time"
)

// maxLag is how late the client may send before a line warns that the machine was too busy.
const maxLag = 20 * time.Millisecond

const legend = `
FAILED: no 200 within 10 s. OVER 1S and P99 include those requests, and MEDIAN does not.
CAPACITY: the share of it that was served at the peak. NORMAL: the time from the end of the peak.
The first 10 s of a bad container and the first 25 s of an overload are not scored.
STARTED and REPLACED count containers. HAProxy is tuned for each case, and retries a GET that gets 500 or hangs.
`

func printTable(out io.Writer, trials []*trial) error {
	if len(trials) == 0 {
		return nil
	}

	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "CASE\tSERVER\tPROXY\tSENT\tFAILED\tOVER 1S\tMEDIAN\tP99\t"+
		"CAPACITY\tNORMAL\tSTARTED\tREPLACED\tNOTES")
	for _, t := range trials {
		fmt.Fprintln(w, strings.Join(t.tableCells(), "\t"))
	}

	fmt.Fprint(w, legend)
	return w.Flush()
}

func (t *trial) tableCells() []string {
	period, _ := findPhase(t.phases, scored)
	s := scoreSamples(t.samples, period)
	share := func(count int) string { return fmt.Sprintf("%.1f%%", 100*float64(count)/float64(s.sent)) }

	capacity, normal := "-", "-"
	if after, ok := findPhase(t.phases, recovery); ok {
		capacity = fmt.Sprintf("%.0f%%", 100*s.throughput/t.capacity())
		normal = formatDuration(timeUntilNormal(t.samples, after), fmt.Sprint(">", after.to-after.from-minNormalTime))
	}

	started, replaced := "-", "-"
	if t.proxy.name != haproxy {
		started, replaced = fmt.Sprint(t.changes.started), fmt.Sprint(t.changes.replaced)
	}

	notes := slices.Clone(t.notes)
	if t.wantsNewConnections() {
		notes = append(notes, t.proxy.newConnectionsNote())
	}
	if s.lag > maxLag {
		notes = append(notes, "busy machine: the client lagged "+formatDuration(s.lag, "-"))
	}

	return []string{
		t.name, t.server, t.proxy.name, fmt.Sprint(s.sent), share(s.failed), share(s.suffered),
		formatDuration(s.median, "-"), formatDuration(s.p99, "failed"),
		capacity, normal, started, replaced, strings.Join(notes, "; "),
	}
}

func (c *contender) newConnectionsNote() string {
	switch {
	case c.name == haproxy:
		return "http-server-close"
	case c.hasKeepAliveKey:
		return "keep_alive: false"
	}
	return "lacks keep_alive"
}

func formatDuration(d time.Duration, ifNever string) string {
	switch {
	case d == never:
		return ifNever
	case d < time.Second:
		return d.Round(time.Millisecond).String()
	}
	return d.Round(100 * time.Millisecond).String()
}
