package fsm

import (
	"cmp"
	"slices"
	"strings"

	"orch/fsm/appspec"
)

// Event is a change that users may want to know about.
type Event struct {
	Index   uint64 `json:"index"`
	At      int64  `json:"at"` // timestamp, ms
	Kind    string `json:"kind"`
	Service string `json:"service,omitempty"`
	Number  int    `json:"number,omitempty"`
	Node    string `json:"node,omitempty"`
	Reason  string `json:"reason,omitempty"`
	By      string `json:"by,omitempty"` // who requested it; empty for the cluster itself
	// ID deduplicates repeated notes; see Note.
	ID string `json:"id,omitempty"`
	// Project is the project that it concerns, or that its service had at the time.
	Project string `json:"project,omitempty" level:"18"`
	// Code, Job and Volume are read with Cause.
	Code   CauseCode `json:"code,omitempty" level:"19"`
	Job    string    `json:"job,omitempty" level:"19"`
	Volume string    `json:"volume,omitempty" level:"19"`
	// Share is the share of the event log that it counts for, unless that is Project.
	Share string `json:"share,omitempty" level:"19"`
}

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
		EventOOMKilled, EventFailing, eventFailingEnded, eventServing:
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

// From DeploymentLevel on, each project has a share of the events, and so have its previews together, its
// rehearsals, the certificates and images of no known project, and the rest of the cluster.
const (
	// eventsPerShare is how far a share can grow once the log has MaxEvents.
	eventsPerShare = MaxEvents / 4
	// maxSharedEvents limits all shares together. Every event copies the log.
	maxSharedEvents = 2 * MaxEvents
)

func (e *Event) share() string { return cmp.Or(e.Share, e.Project) }

// addVolumeEvent appends an event that counts for the project of a volume.
func (d *draft) addVolumeEvent(kind, key, node, reason string) {
	project, _ := d.VolumeOwner(VolumeRecord{Key: key}.Name())
	d.appendEvent(Event{Kind: kind, Node: node, Reason: d.truncateReason(reason), Share: project})
}

// addEventAbout appends an event that counts for a project that uses a host, or the key of an image.
func (d *draft) addEventAbout(kind, subject, node, reason string) {
	e := Event{Kind: kind, Node: node, Reason: d.truncateReason(reason)}
	uses := func(r Revision) bool { return r.ImageKey() == subject || slices.Contains(r.Spec.AllHosts(), subject) }
	i := slices.IndexFunc(d.Services, func(s Service) bool { return slices.ContainsFunc(s.Revisions, uses) })
	if i >= 0 {
		e.Share = d.Services[i].Spec.Project
	} else if image, _ := d.Image(subject); len(image.ProjectNames) > 0 {
		e.Share = image.ProjectNames[0].Project
	}
	d.appendEvent(e)
}

// shareOf returns the share of a new event. Its Share, if set, is the project that it counts for.
func (d *draft) shareOf(e Event) string {
	if e.share() == "" && e.Volume != "" {
		e.Share, _ = d.VolumeOwner(VolumeRecord{Key: e.Volume}.Name())
	}
	p, _ := d.Project(e.share())
	switch subject, _, _ := strings.Cut(e.Kind, "-"); {
	case p.Preview.Rehearsal, subject == "rehearsal", strings.HasPrefix(e.Kind, "opened-backup-"):
		return "rehearsals:" + cmp.Or(p.Preview.Parent, e.Project)
	case p.IsPreview(), subject == "preview":
		return appspec.PreviewsPrefix + cmp.Or(p.Preview.Parent, e.Project)
	case e.share() == "" && (subject == "certificate" || subject == "image"): // scoped users cause these too
		return subject + "s:"
	}
	return e.share()
}

// sharedEventToDrop returns which event makes room for next, or -1 if none has to.
func (s *State) sharedEventToDrop(next Event) int {
	share := next.share()
	largest, sizes := s.largestEventGroup((*Event).share, anyEvent)
	if len(s.Events) < MaxEvents || sizes[share] < eventsPerShare {
		if len(s.Events) < maxSharedEvents {
			return -1
		}

		used := s.serviceUsages().Projects
		for name := range sizes {
			if project := name[strings.Index(name, ":")+1:]; project == "" || used[project].Addresses > 0 {
				delete(sizes, name)
			}
		}

		if len(sizes) > 0 { // what is left belongs to projects without services
			return slices.IndexFunc(s.Events, func(e Event) bool { return sizes[e.share()] > 0 })
		}

		share = largest
	}

	counts := func(e *Event) bool { return e.share() == share }
	if !strings.HasPrefix(share, appspec.PreviewsPrefix) {
		return eventToDrop(s.Events, next, counts)
	}

	preview, _ := s.largestEventGroup(func(e *Event) string { return e.Project }, counts)
	return eventToDrop(s.Events, next, func(e *Event) bool { return e.Project == preview && counts(e) })
}

func anyEvent(*Event) bool { return true }

// largestEventGroup groups the events that count.
func (s *State) largestEventGroup(groupOf func(*Event) string, counts func(*Event) bool) (string, map[string]int) {
	sizes := map[string]int{}
	largest, most := "", 0
	for i := range s.Events {
		e := &s.Events[i]
		if !counts(e) {
			continue
		}
		group := groupOf(e)
		sizes[group]++
		if sizes[group] > most {
			largest, most = group, sizes[group]
		}
	}
	return largest, sizes
}
