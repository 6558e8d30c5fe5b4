package fsm

import (
	"fmt"
	"slices"
	"time"
)

// PreviewSleep records whether a preview sleeps, and when it was last used.
type PreviewSleep struct {
	// LastUsed is the time (ms) of the latest reported use.
	LastUsed int64 `json:"last_used,omitempty"`
	// Asleep is set from when its services are stopped until they are started again.
	Asleep bool `json:"asleep,omitempty"`
	// Woke is the time (ms) at which it last woke up.
	Woke int64 `json:"woke,omitempty"`
	// NoRoom says why its missing containers cannot start, while there is not enough memory for them.
	NoRoom string `json:"no_room,omitempty"`
}

// UseInterval returns how often a node reports a preview that it keeps using.
func (s PreviewSettings) UseInterval() time.Duration { return min(s.IdleLimit()/4, 20*time.Second) }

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
func (UsePreview) Kind() Kind { return KindUsePreview }

// Kind implements Command.
func (SleepPreview) Kind() Kind { return KindSleepPreview }

// Kind implements Command.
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

// stopInPreview does the part of a StopService that concerns sleep. A stop outlasts the sleep, and a
// start wakes the whole preview. It reports whether nothing is left to do.
func (d *draft) stopInPreview(c StopService) (done bool) {
	sv, _ := d.Service(c.Service)
	if !sv.Stopped || sv.Removing {
		return false
	}
	if !c.Stopped {
		d.usePreview(sv.Spec.Project)
	} else if sv.Asleep {
		s, _ := d.editService(sv.Name)
		s.Asleep, s.Index = false, d.index
		d.addEvent("service-stopped", sv.Name, 0, "", "")
	}
	return sv.Asleep
}

// AwakeServices yields the services that are not Asleep, without copying the others.
func (s *State) AwakeServices(yield func(Service) bool) {
	for i := range s.Services {
		if !s.Services[i].Asleep && !yield(s.Services[i]) {
			return
		}
	}
}

// VolumeSleeps reports whether a volume belongs to a sleeping preview, and nothing is happening to it.
func (s *State) VolumeSleeps(r VolumeRecord) bool {
	p, _ := s.Project(r.Project)
	intact := r.State == VolumeReady && !r.Missing
	busy := r.Moving() || r.Frozen() || r.Failure.Count != 0
	return p.Preview.Sleep.Asleep && intact && !busy
}

// keepsRow reports whether a service has a row that is not on its way out.
func (s *State) keepsRow(service string) bool {
	return slices.ContainsFunc(s.rows(service), func(row Container) bool { return row.Desired == Running || row.NextNode != "" })
}

// wakeDependencies returns what a build that has run before waits for. That is nothing, unless its
// preview starts again as a whole. Even then it does not wait for a service that will not come up.
func (s *State) wakeDependencies(sv Service) []string {
	if len(sv.LastNodes) == 0 || !s.IsPreview(sv.Spec.Project) || s.keepsRow(sv.Name) {
		return nil
	}
	return filter(sortedKeys(sv.Spec.DependsOn), func(name string) bool {
		condition, _ := sv.Spec.dependencyOn(name)
		other, exists := s.Service(name)
		meantToRun := exists && !other.Stopped && !other.Removing
		willComeUp := meantToRun && other.Newest().Outcome == Good && !other.Completed()
		if !willComeUp || condition == ConditionCompleted {
			return false
		}
		if s.dependencyPath(name, sv.Name, map[string]bool{}) != nil { // they would wait for each other
			return false
		}
		crashes := slices.ContainsFunc(s.rows(name), func(row Container) bool { return row.Failures >= dependencyFailures })
		return !crashes && !(s.keepsRow(name) && s.meetsCondition(name, condition))
	})
}

// wakeWindow (ms) is how long after a wake-up the start of a container counts as part of it.
const wakeWindow = 2 * 60_000

// isWaking reports whether a service's first container after a sleep can still be expected. That holds
// even if its last node has died, or the one that it was just placed on, unless its volumes are there.
func (s *State) isWaking(sv Service) bool {
	p, _ := s.Project(sv.Spec.Project)
	if woke := p.Preview.Sleep.Woke; woke == 0 || s.Stamp-woke >= wakeWindow || sv.Completed() || sv.Newest().Outcome != Good {
		return false
	}
	return !slices.ContainsFunc(s.VolumesOf(sv.Spec, 1), func(r VolumeRecord) bool { return !s.nodeUp(r.Node) }) &&
		!slices.ContainsFunc(s.rows(sv.Name), func(row Container) bool {
			return row.Desired == Running && (row.Proven || row.Failures > maxExpectedFailures)
		})
}

// repeatsSleepEvent reports whether an event of a service says only that its preview sleeps or wakes.
func (s *State) repeatsSleepEvent(sv Service, e Event) bool {
	switch e.Kind {
	case "draining", "stopping", "stopped":
		return sv.Asleep
	case "placed", "healthy", "ready":
		p, _ := s.Project(sv.Spec.Project)
		row, _ := s.Container(sv.Name, e.Number)
		woke := p.Preview.Sleep.Woke
		return woke != 0 && s.Stamp-woke < wakeWindow && row.Generation == 1 && sv.Newest().Outcome == Good
	}
	return false
}

// checkSleep checks that a preview sleeps as a whole, and that nothing else sleeps.
func checkSleep(s *State) error {
	for _, sv := range s.Services {
		p, _ := s.Project(sv.Spec.Project)
		asleep := p.Preview.Sleep.Asleep
		maySleep := asleep && sv.Stopped
		wronglyAsleep := sv.Asleep && !maySleep
		wronglyAwake := asleep && !sv.Stopped && !sv.Removing
		if wronglyAsleep || wronglyAwake {
			return fmt.Errorf("service %s has stopped=%t and asleep=%t, and its project asleep=%t", sv.Name, sv.Stopped, sv.Asleep, asleep)
		}
	}
	return nil
}
