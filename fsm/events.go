package fsm

import (
	"slices"
	"strings"
)

// Limits that keep a crash loop from pushing other events out of a full event log.
const (
	// healthEventsPerService is about five restarts.
	healthEventsPerService = 20
	maxPreviewEvents       = MaxEvents / 4
	// recentEventAge (ms) gives followers time to read a burst, such as the repairs after a node's failure.
	recentEventAge = 60_000
)

// EventOOMKilled is the kind of event, from DeploymentLevel on, for a process that the kernel killed for
// lack of memory, unless the exit of its container says so.
const EventOOMKilled = "oom-killed"

// IsHealthEvent reports whether an event is of a kind that a failing container repeats without end.
func IsHealthEvent(kind string) bool {
	switch kind {
	case "died", "back-off", "relaunched", "port-taken", "healthy", "unhealthy", "silent", "ready", "unready",
		EventOOMKilled, EventFailing, eventFailingEnded:
		return true
	}
	return false
}

// addEvent appends an event. The reason becomes part of the replicated state, so its wording must
// not change within a level. Package api rewords old texts for display.
func (d *draft) addEvent(kind, service string, number int, node, reason string) {
	d.appendEvent(Event{Kind: kind, Service: service, Number: number, Node: node, Reason: d.truncateReason(reason)})
}

// addCausedEvent appends e with a reason and its code. Without a code, the subjects are parsed from the reason.
func (d *draft) addCausedEvent(e Event, code CauseCode, reason string) {
	if e.Reason, e.Code = d.storedReason(code, reason); e.Code == "" {
		e.Job, e.Volume = "", ""
	}
	d.appendEvent(e)
}

func (d *draft) addRowEvent(kind string, r *Container, code CauseCode, reason string) {
	d.addCausedEvent(Event{Kind: kind, Service: r.Service, Number: r.Number, Node: r.Node}, code, reason)
}

func (d *draft) appendEvent(e Event) {
	d.Changed = d.index
	e.Index = d.index
	e.At = d.Stamp
	e.By = d.by
	if sv, ok := d.Service(e.Service); ok && d.AtLevel() >= ProjectLevel {
		e.Project = sv.Spec.Project
		if d.repeatsSleepEvent(sv, e) {
			return
		}
	}

	share := d.shareOf(e)
	e.Share = ""

	kept, drop := d.Events, -1
	if d.AtLevel() >= DeploymentLevel {
		if share != e.Project {
			e.Share = share
		}
		drop = d.sharedEventToDrop(e)
	} else if len(kept) >= MaxEvents {
		kept = kept[len(kept)-MaxEvents:]
		drop = 0
		if d.AtLevel() >= ProjectLevel {
			drop = d.previewEventToDrop(kept)
		}
		if drop < 0 {
			drop = eventToDrop(kept, e, anyEvent)
		}
	}

	d.Events = slices.Concat(kept[:max(drop, 0)], kept[drop+1:], []Event{e})
}

// previewEventToDrop returns the oldest event of a preview if previews have more than their share, or -1.
func (s *State) previewEventToDrop(events []Event) int {
	count, oldest := 0, -1
	for i := len(events) - 1; i >= 0; i-- {
		e := &events[i]
		aboutOne := strings.HasPrefix(e.Kind, "preview-") || strings.HasPrefix(e.Kind, "rehearsal-")
		if e.Project != "" && (aboutOne || s.IsPreview(e.Project)) {
			count, oldest = count+1, i
		}
	}
	if count < maxPreviewEvents {
		return -1
	}
	return oldest
}

// eventToDrop returns which of the events that count makes room for next: the oldest health event of a service that
// has more than its share, preferably next's own; or else the oldest health event, if there are many; or else
// the oldest of all.
func eventToDrop(events []Event, next Event, counts func(*Event) bool) int {
	type share struct{ count, oldest int }
	var own, largest share
	shares := map[string]*share{}
	total := 0 // of the health events
	all := 0
	for i := range events {
		e := &events[i]
		if !counts(e) {
			continue
		}

		all++
		if !IsHealthEvent(e.Kind) {
			continue
		}

		s := shares[e.Service]
		if s == nil {
			s = &share{oldest: i}
			shares[e.Service] = s
		}

		s.count, total = s.count+1, total+1
		if s.count > largest.count {
			largest = *s
		}
	}

	if s := shares[next.Service]; s != nil && IsHealthEvent(next.Kind) {
		own = *s
	}

	for _, s := range []share{own, largest} {
		if s.count >= healthEventsPerService && next.At-events[s.oldest].At >= recentEventAge {
			return s.oldest
		}
	}

	hasMany := total >= max(1, all/4)
	for i := range events {
		if counts(&events[i]) && (!hasMany || IsHealthEvent(events[i].Kind)) {
			return i
		}
	}

	return 0
}
