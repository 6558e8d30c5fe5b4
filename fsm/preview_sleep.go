package fsm

import (
	"fmt"
	"slices"
	"time"

	"orch/fsm/appspec"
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
		condition, _ := sv.Spec.DependencyOn(name)
		other, exists := s.Service(name)
		meantToRun := exists && !other.Stopped && !other.Removing
		willComeUp := meantToRun && other.Newest().Outcome == Good && !other.Completed()
		if !willComeUp || condition == appspec.ConditionCompleted {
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
