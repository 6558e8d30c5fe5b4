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

const trafficLegend = `
FAILED: no 200 within 10 s. OVER 1S and P99 include those requests, and MEDIAN does not.
CAPACITY: the share of it that was served in the scored part of an overload. NORMAL: the time from the overload's end.
The first 10 s of a bad container and the first 30 s of an overload are not scored. peak-5s scores 15 s more.
STARTED and REPLACED count containers, and include restarts.
nginx has its defaults. HAProxy is tuned for each case, and retries a GET that gets 500 or hangs.
`

const visitsLegend = `
A visit loads a page and its three files, and then sends a POST. The first 30 s are not scored.
COMPLETED: both steps succeeded, each within 10 s. GOOD: each within 3 s. The workers suffice for 67% of the visits.
MEDIAN: of the slower step of the completed visits.
crawler: the workers suffice for the visits. A crawler is denied after 30 s, and the score begins 45 s later.
`

const dependencyLegend = `
FAILED: no 200 within 10 s, in the 45 s from the start of the fault. The servers have workers to spare.
FILE P99 includes the failed requests, and PAGE MEDIAN does not.
`

const updateLegend = `
FAILED: no 200 within 10 s. STARTED and REPLACED count containers. All servers have orch's default check and keep-alive.
`

const outageLegend = `
OUTAGE: from the fault until PostgreSQL accepts a login. LAST FAILURE: from then until a client last sees a failure.
FAILED: no 200 within 10 s, for pages that need no database and for pages that do.
STARTED and REPLACED count Django's containers. It has a connect timeout, of 2 s, only in the cases named so.
`

const scalingLegend = `
FAILED: no 200 within 10 s. OVER 1S and LATE include those requests. LATE: took over 0.5 s longer than its work.
CONTAINERS and CONTAINER-SECONDS include those that start or drain. The traffic before a rise or a trace is not scored.
For a trace, requests_per_container is the cheapest with at most 0.5% late in a model of its requests.
`

// tables has the table of each kind of case, without the columns that all share.
var tables = []struct {
	kind   caseKind
	header string
	cells  func(*trial) []string
	legend string
}{
	{badTraffic, "SENT\tFAILED\tOVER 1S\tMEDIAN\tP99\tCAPACITY\tNORMAL", (*trial).trafficCells, trafficLegend},
	{wholeVisits, "VISITS\tCOMPLETED\tGOOD\tMEDIAN", (*trial).visitCells, visitsLegend},
	{
		slowDependency, "FAILED PAGES\tFAILED FILES\tPAGE MEDIAN\tFILE P99",
		(*trial).dependencyCells, dependencyLegend,
	},
	{rollingUpdate, "FAILED GETS\tFAILED POSTS\tP99", (*trial).updateCells, updateLegend},
	{databaseOutage, "OUTAGE\tFAILED, NO DB\tFAILED, DB\tLAST FAILURE", (*trial).outageCells, outageLegend},
	{
		autoscaling, "POLICY\tSENT\tFAILED\tOVER 1S\tLATE\tCONTAINERS\tCONTAINER-SECONDS",
		(*trial).scalingCells, scalingLegend,
	},
}

func printTables(out io.Writer, trials []*trial) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	for _, table := range tables {
		lines := slices.DeleteFunc(slices.Clone(trials), func(t *trial) bool { return t.kind != table.kind })
		if len(lines) == 0 {
			continue
		}

		fmt.Fprintf(w, "CASE\tSERVER\tPROXY\t%s\tSTARTED\tREPLACED\tNOTES\n", table.header)
		for _, t := range lines {
			cells := slices.Concat([]string{t.name, t.server, t.proxy.name}, table.cells(t), t.lastCells())
			fmt.Fprintln(w, strings.Join(cells, "\t"))
		}
		fmt.Fprintln(w, table.legend)
	}
	return w.Flush()
}

func (t *trial) trafficCells() []string {
	s := t.score()
	share := func(count int) string { return fmt.Sprintf("%.1f%%", 100*float64(count)/float64(s.sent)) }

	capacity, normal := "-", "-"
	if after, ok := findPhase(t.phases, recovery); ok {
		capacity = fmt.Sprintf("%.0f%%", 100*s.throughput/t.capacity())
		normal = formatDuration(timeUntilNormal(t.samples, after), fmt.Sprint(">", after.to-after.from-minNormalTime))
	}

	return []string{
		fmt.Sprint(s.sent), share(s.failed), share(s.suffered),
		formatDuration(s.median, "-"), formatDuration(s.p99, "failed"), capacity, normal,
	}
}

func (t *trial) visitCells() []string {
	period, _ := findPhase(t.phases, scored)
	s := scoreVisits(t.samples, period)
	share := func(count int) string { return fmt.Sprintf("%.1f%%", 100*float64(count)/float64(s.begun)) }

	return []string{fmt.Sprint(s.begun), share(s.completed), share(s.good), formatDuration(s.median, "-")}
}

func (t *trial) dependencyCells() []string {
	period, _ := findPhase(t.phases, scored)
	pages := scoreSamples(selectSamples(t.samples, func(s sample) bool { return !s.file }), period)
	files := scoreSamples(selectSamples(t.samples, func(s sample) bool { return s.file }), period)

	failedFiles, fileP99 := "-", "-"
	if files.sent > 0 {
		failedFiles = fmt.Sprintf("%d of %d", files.failed, files.sent)
		fileP99 = formatDuration(files.p99, "failed")
	}

	failedPages := fmt.Sprintf("%d of %d", pages.failed, pages.sent)
	return []string{failedPages, failedFiles, formatDuration(pages.median, "-"), fileP99}
}

func (t *trial) updateCells() []string {
	return []string{
		t.formatFailures(func(s sample) bool { return !s.post }),
		t.formatFailures(func(s sample) bool { return s.post }),
		formatDuration(t.score().p99, "failed"),
	}
}

func (t *trial) outageCells() []string {
	period, _ := findPhase(t.phases, scored)
	return []string{
		formatDuration(t.outage.to-t.outage.from, "-"),
		t.formatFailures(func(s sample) bool { return !s.needsDatabase }),
		t.formatFailures(func(s sample) bool { return s.needsDatabase }),
		formatDuration(timeUntilLastFailure(t.samples, window{t.outage.to, period.to}), "not recovered"),
	}
}

func (t *trial) scalingCells() []string {
	s := t.score()
	share := func(count int) string { return fmt.Sprintf("%.2f%%", 100*float64(count)/float64(s.sent)) }

	period, _ := findPhase(t.phases, scored)
	late := countLate(t.samples, period, t.work)
	usage := sumContainers(t.counts, period)

	return []string{
		t.describePolicy(), fmt.Sprint(s.sent), share(s.failed), share(s.suffered), share(late),
		fmt.Sprintf("%d to %d", usage.fewest, usage.most), fmt.Sprintf("%.0f", usage.seconds),
	}
}

func (t *trial) formatFailures(selected func(sample) bool) string {
	failed, sent := countFailures(t.samples, selected)
	return fmt.Sprintf("%d of %d", failed, sent)
}

// lastCells returns the cells that end a line of every table.
func (t *trial) lastCells() []string {
	started, replaced := "-", "-"
	if !isPeer(t.proxy.name) {
		started, replaced = fmt.Sprint(t.changes.started), fmt.Sprint(t.changes.replaced)
	}

	notes := slices.Clone(t.notes)
	if len(t.deniedAgents) > 0 {
		notes = append(notes, t.describeDenial())
	}
	if t.source != "" {
		notes = append(notes, t.source)
	}
	if t.maxInFlight > 0 {
		notes = append(notes, fmt.Sprint("max_in_flight: ", t.maxInFlight))
	}
	if t.kind == badTraffic && t.unhealthy > 0 {
		notes = append(notes, fmt.Sprintf("%d of %d containers became unhealthy", t.unhealthy, t.replicas))
	}
	if t.tunesKeepAlive() {
		notes = append(notes, "http-server-close")
	}
	if s := t.score(); s.lag > maxLag {
		notes = append(notes, "busy machine: the client lagged "+formatDuration(s.lag, "-"))
	}

	return []string{started, replaced, strings.Join(notes, "; ")}
}

func (t *trial) score() score {
	period, _ := findPhase(t.phases, scored)
	return scoreSamples(t.samples, period)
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
