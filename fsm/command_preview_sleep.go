package fsm

import (
	"fmt"
	"slices"
)

// UsePreview reports a use of a preview, and wakes it.
type UsePreview struct {
	Project string `json:"project" level:"18"`
	Node    string `json:"node"`
}

// SleepPreview stops the services of a preview, unless it has been used after LastUsed.
type SleepPreview struct {
	Project  string `json:"project" level:"18"`
	LastUsed int64  `json:"last_used"`
	Reason   string `json:"reason,omitempty"`
}

// SetPreviewRoom sets or clears PreviewSleep.NoRoom.
type SetPreviewRoom struct {
	Project string `json:"project" level:"18"`
	NoRoom  string `json:"no_room,omitempty"`
}

// Kind implements Command.
func (UsePreview) Kind() Kind     { return KindUsePreview }
func (SleepPreview) Kind() Kind   { return KindSleepPreview }
func (SetPreviewRoom) Kind() Kind { return KindSetPreviewRoom }

func (c UsePreview) apply(d *draft) (any, error) {
	if p, _ := d.Project(c.Project); !p.Preview.Removing {
		d.usePreview(c.Project)
	}
	return nil, nil
}

// editSleep returns a writable copy of a preview's sleep, or nil for any other project. It does not set
// Changed, so that the report of a use makes no node compute its routes again.
func (d *draft) editSleep(project string) *PreviewSleep {
	i, ok := findProject(d.Projects, project)
	if !ok || !d.Projects[i].IsPreview() {
		return nil
	}
	d.Projects = slices.Clone(d.Projects)
	return &d.Projects[i].Preview.Sleep
}

// usePreview records a use and wakes the project, if it is a preview.
func (d *draft) usePreview(project string) {
	sleep := d.editSleep(project)
	if sleep == nil {
		return
	}

	sleep.LastUsed = d.Stamp
	if !sleep.Asleep {
		return
	}

	sleep.Asleep = false
	sleep.Woke = d.Stamp
	d.Changed = d.index

	if d.isStoppedByUser(project) {
		return
	}

	d.Services = slices.Clone(d.Services)
	for i := range d.Services {
		if sv := &d.Services[i]; sv.Asleep && sv.Spec.Project == project {
			sv.Stopped = false
			sv.Asleep = false
			sv.Index = d.index
			if d.keepsRow(sv.Name) {
				sv.LastNodes = nil
			}
		}
	}

	d.addProjectEvent("preview-woke", project)
}

// isStoppedByUser reports whether a user has stopped all services of a preview. Sleeping and waking then
// change none of them, and so are no events.
func (s *State) isStoppedByUser(project string) bool {
	services := s.ProjectServices(project)
	return len(services) > 0 && !slices.ContainsFunc(services, func(sv Service) bool { return sv.Asleep || !sv.Stopped })
}

func (c SleepPreview) apply(d *draft) (any, error) {
	sleep := d.editSleep(c.Project)
	switch {
	case sleep == nil || sleep.LastUsed > c.LastUsed:
		return nil, fmt.Errorf("%w: preview %s has been used or removed", ErrStale, truncate(c.Project))
	case sleep.Asleep:
		return nil, nil
	}

	sleep.Asleep = true
	sleep.NoRoom = ""
	d.Changed = d.index

	if d.isStoppedByUser(c.Project) {
		return nil, nil
	}

	d.Services = slices.Clone(d.Services)
	for i := range d.Services {
		if sv := &d.Services[i]; sv.Spec.Project == c.Project && !sv.Stopped && !sv.Removing {
			sv.Stopped = true
			sv.Asleep = true
			sv.Index = d.index
			if nodes := d.nodesOf(sv.Name); len(nodes) > 0 {
				sv.LastNodes = nodes
			}
		}
	}

	d.appendEvent(Event{Kind: "preview-sleeping", Project: c.Project, Reason: truncate(c.Project + ": " + c.Reason)})
	return nil, nil
}

func (c SetPreviewRoom) apply(d *draft) (any, error) {
	sleep, reason := d.editSleep(c.Project), truncate(c.NoRoom)
	switch {
	case sleep == nil || sleep.Asleep:
		return nil, fmt.Errorf("%w: preview %s sleeps or has been removed", ErrStale, truncate(c.Project))
	case sleep.NoRoom == reason:
		return nil, nil
	case sleep.NoRoom == "":
		d.appendEvent(Event{Kind: "preview-no-room", Project: c.Project, Reason: reason})
	}
	sleep.NoRoom, d.Changed = reason, d.index
	return nil, nil
}
