package cli

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"orch/agent/api"
	"orch/fsm"
)

const (
	// minCycles is how often a container must fail before its events are folded.
	minCycles = 3
	// maxCycleGap is the longest pause within one series of failures.
	maxCycleGap = 15 * time.Minute
)

// EventTable prints events. It aligns the columns itself, because it also prints events as they happen.
type EventTable struct {
	w      io.Writer
	wide   TableWidth
	widths [4]int
	begun  bool
}

// NewEventTable returns a table. A wide one folds nothing, and has indexes and milliseconds.
func NewEventTable(w io.Writer, wide TableWidth) *EventTable { return &EventTable{w: w, wide: wide} }

// PrintFolded prints past events, with repeats as one line.
func (t *EventTable) PrintFolded(events []api.Event) error {
	if !t.wide {
		events = FoldEvents(events)
	}
	for _, e := range events {
		t.widen(t.cells(e))
	}
	for _, e := range events {
		if err := t.Print(e); err != nil {
			return err
		}
	}
	return nil
}

// Print prints an event, after the header if it is the first.
func (t *EventTable) Print(e api.Event) error {
	var lines [][]string
	if !t.begun {
		t.begun = true
		header := []string{"TIME", "EVENT", "SERVICE", "NODE", "REASON"}
		t.widen(header)
		lines = append(lines, header)
	}

	cells := t.cells(e)
	t.widen(cells)
	lines = append(lines, cells)

	var text strings.Builder
	for _, cells := range lines {
		line := ""
		for i, width := range t.widths {
			line += fmt.Sprintf("%-*s   ", width, cells[i])
		}
		fmt.Fprintln(&text, strings.TrimRight(line+cells[len(t.widths)], " "))
	}

	_, err := io.WriteString(t.w, text.String())
	return err
}

func (t *EventTable) widen(cells []string) {
	for i := range t.widths {
		t.widths[i] = max(t.widths[i], len(cells[i]))
	}
}

func (t *EventTable) cells(e api.Event) []string {
	at, subject := e.At.Local().Format(time.DateTime), cmp.Or(e.Service, "-")
	if t.wide {
		at = fmt.Sprintf("%s #%d", e.At.Local().Format(time.DateTime+".000"), e.Index)
	}
	if e.Number > 0 {
		subject += "/" + strconv.Itoa(e.Number)
	}
	if e.By != "" {
		e.Reason += " (by " + e.By + ")"
	}
	return []string{at, OneLine(DisplayName(e.Kind)), OneLine(subject), OneLine(cmp.Or(e.Node, "-")), OneLine(e.Reason)}
}

// FoldEvents replaces each series of repeats with one event, in the place of the latest. A series is
// the failures and recoveries of one container, or equal events of one subject with no other between them.
func FoldEvents(events []api.Event) []api.Event {
	type subject struct {
		service, node string
		number        int
	}

	events = withoutRestartSteps(events)
	series := map[subject][]*api.Event{}
	for i := range events {
		e := &events[i]
		key := subject{service: e.Service, number: e.Number}
		if e.Service == "" {
			key.node = e.Node
		}
		if s := series[key]; len(s) > 0 && !repeats(*s[len(s)-1], *e) {
			foldSeries(s)
			delete(series, key)
		}

		series[key] = append(series[key], e)
	}

	for _, s := range series {
		foldSeries(s)
	}

	return slices.DeleteFunc(events, func(e api.Event) bool { return e == api.Event{} })
}

// withoutRestartSteps returns a copy of events in which a finished restart of an unhealthy container is only
// its last event, which has the reason.
func withoutRestartSteps(events []api.Event) (kept []api.Event) {
	type container struct {
		service string
		number  int
	}

	nextKind := map[container]string{}
	for _, e := range slices.Backward(events) {
		key := container{e.Service, e.Number}
		isStep := e.Kind == "renewing" || e.Kind == "stopping" || e.Kind == "stopped"
		if isStep && nextKind[key] == "relaunched" {
			if e.Code == fsm.CauseKilled { // the last event does not say that
				kept = append(kept, e)
			}
			continue
		}

		nextKind[key] = e.Kind
		kept = append(kept, e)
	}

	slices.Reverse(kept)
	return kept
}

func repeats(previous, e api.Event) bool {
	isHealth := func(e api.Event) bool {
		nodeAtFault := e.Kind == "relaunched" && e.Code.OrParsed(e.Kind, e.Reason) == fsm.CauseNodeFault
		return fsm.IsHealthEvent(e.Kind) && !nodeAtFault
	}
	if isHealth(previous) && isHealth(e) {
		return e.At.Sub(previous.At) <= maxCycleGap
	}
	previous.Index, previous.At = e.Index, e.At
	return previous == e
}

// foldSeries folds a crash loop, and then each run of one kind of event with only recoveries in between.
// The first start and the final recovery of a container keep their own lines.
func foldSeries(s []*api.Event) {
	least := 2
	if fsm.IsHealthEvent(s[0].Kind) {
		least = minCycles
		foldCrashLoop(s)
		foldCleanExits(s)
	}

	for last := 0; len(s) > 0; s = s[last+1:] {
		count := 0
		for i := 0; i < len(s) && (s[i].Kind == s[0].Kind || isRecovery(s[i])); i++ {
			if s[i].Kind == s[0].Kind {
				last, count = i, count+1
			}
		}
		if count >= least && s[0].Kind != "" && !isRecovery(s[0]) {
			s[last].Reason += fmt.Sprintf(" (%d times since %s)", count, s[0].At.Local().Format(time.DateTime))
			clearEvents(s[:last])
		}
	}
}

// foldCrashLoop folds the events from the first crash to the last, if there are enough restarts.
func foldCrashLoop(s []*api.Event) {
	var crashes []int
	restarts := 0
	for i, e := range s {
		if isCleanExit(s, i) {
			continue
		}

		isRestart := e.Kind == "relaunched" && (i == 0 || s[i-1].Kind != "port-taken")
		if isRestart {
			restarts++
		}
		if isRestart || e.Kind == "died" || e.Kind == "back-off" {
			crashes = append(crashes, i)
		}
	}

	if restarts < minCycles {
		return
	}

	s = s[crashes[0] : crashes[len(crashes)-1]+1]
	last, since := s[len(s)-1], s[0].At.Local().Format(time.DateTime)
	cause := fsm.WithoutBackOff(last.Reason)
	if last.Kind == "relaunched" || strings.HasPrefix(cause, "generation ") {
		_, cause, _ = strings.Cut(cause, ": ") // after the port and the generation
	}
	last.Kind, last.Reason = "crash-loop", fmt.Sprintf("%d restarts since %s; last cause: %s", restarts, since, cause)
	clearEvents(s[:len(s)-1])
}

// foldCleanExits folds each run of clean exits, if it has enough restarts.
func foldCleanExits(s []*api.Event) {
	for i := 0; i < len(s); i++ {
		if !isCleanExit(s, i) {
			continue
		}

		first := i
		last, restarts := i, 0
		for ; i < len(s) && (isCleanExit(s, i) || isRecovery(s[i])); i++ {
			if s[i].Kind == "relaunched" {
				last, restarts = i, restarts+1
			}
		}

		if restarts >= minCycles {
			since := s[first].At.Local().Format(time.DateTime)
			s[last].Reason = fmt.Sprintf("exit code 0 (%d times since %s)", restarts, since)
			clearEvents(s[first:last])
		}
	}
}

// isCleanExit reports whether s[i] is an exit with code 0, or the restart after it. A back-off between the two
// shows that the container keeps ending before it is stable, which is a failure.
func isCleanExit(s []*api.Event, i int) bool {
	if s[i].Code != fsm.CauseExitZero {
		return false
	}
	if s[i].Kind == "died" {
		return i+1 == len(s) || s[i+1].Kind != "back-off"
	}
	return s[i].Kind == "relaunched" && (i == 0 || s[i-1].Kind != "back-off")
}

func isRecovery(e *api.Event) bool { return e.Kind == "healthy" || e.Kind == "ready" }

func clearEvents(s []*api.Event) {
	for _, e := range s {
		*e = api.Event{}
	}
}
