package fsm

import (
	"fmt"
	"slices"
	"testing"
)

// sharedEventLog has the projects shop and stage, two previews and a rehearsal of stage, and in each of them a
// service and a volume of the project's name.
func sharedEventLog() *draft {
	d := &draft{State: State{Level: DeploymentLevel}}
	for _, name := range []string{"shop", "stage", "stage-a", "stage-b", "stage-r"} {
		p := Project{Name: name}
		if len(name) > len("stage") {
			p.Preview.Parent, p.Preview.Rehearsal = "stage", name == "stage-r"
		}
		d.Projects = append(d.Projects, p)
		d.Services = append(d.Services, Service{Name: name, Spec: Spec{Project: name}})
		d.Volumes = append(d.Volumes, VolumeRecord{Key: name, Project: name})
	}
	return d
}

func TestNobodyPushesOutTheEventsOfOthers(t *testing.T) {
	for name, c := range map[string]struct {
		own   string // the service whose events may go
		flood func(d *draft)
	}{
		"project":    {"stage", func(d *draft) { d.addEvent("scaled", "stage", 0, "", "") }},
		"crash loop": {"stage", func(d *draft) { d.crash("stage") }},
		"preview":    {"stage-a", func(d *draft) { d.addEvent("scaled", "stage-a", 0, "", "") }},
		"rehearsal":  {"stage-r", func(d *draft) { d.addEvent("scaled", "stage-r", 0, "", "") }},
		"volume":     {"stage", func(d *draft) { d.addVolumeEvent("volume-removed", "stage.2", "", "") }},
		"backup": {"stage", func(d *draft) {
			d.addCausedEvent(Event{Kind: "backup-requested", Volume: "stage"}, CauseRequested, "stage")
		}},
		"new previews": {"stage-a", func(d *draft) { d.addPreviewEvent("preview-created", d.Projects[2]) }},
		"images":       {"none", func(d *draft) { d.addEvent("image-came", "", 0, "n1", "") }},
	} {
		d := sharedEventLog()
		before := map[string]int{"": 300, "shop": 600, "stage": 30, "stage-a": 20, "stage-b": 20, "stage-r": 20}
		for service, count := range before {
			for range count {
				d.addEventAfter(1, "earlier", service)
			}
		}
		for range MaxEvents {
			d.index++
			c.flood(d)
		}
		for service, want := range before {
			got := len(filter(d.Events, func(e Event) bool { return e.Kind == "earlier" && e.Service == service }))
			if got != want && service != c.own {
				t.Errorf("%s: %d events of %q are left, want all %d", name, got, service, want)
			}
		}
		if last := d.Events[len(d.Events)-1]; len(d.Events) > MaxEvents+eventsPerShare || last.Index != d.index {
			t.Errorf("%s: %d events end with %+v, want at most one share more, and the newest",
				name, len(d.Events), last)
		}
	}
}

func TestSharesOfEventsHaveATotalLimit(t *testing.T) {
	d := sharedEventLog()
	d.addEvent("granted", "", 0, "", "")
	d.addEvent("scaled", "shop", 0, "", "")
	first := slices.Clone(d.Events)
	for i := range maxSharedEvents + 200 {
		d.addProjectEvent("project-changed", fmt.Sprint("p", i%20))
	}
	err := checkEvents(&d.State)
	if err != nil || len(d.Events) != maxSharedEvents || !slices.Equal(d.Events[:2], first) {
		t.Errorf("%d events begin with %+v, %v; want %d and %+v",
			len(d.Events), d.Events[:2], err, maxSharedEvents, first)
	}
}

func TestCrashLoopKeepsTheOtherEventsOfItsProject(t *testing.T) {
	d := sharedEventLog()
	for range MaxEvents {
		d.addEventAfter(1, "granted", "")
	}
	for range 100 {
		d.addEventAfter(1, "service-changed", "shop")
	}
	for range MaxEvents {
		d.crash("shop")
	}
	if got := len(filter(d.Events, func(e Event) bool { return e.Kind == "service-changed" })); got != 100 {
		t.Errorf("%d changes are left, want all 100", got)
	}
}

func TestEventsHaveNoShareBelowDeploymentLevel(t *testing.T) {
	d := sharedEventLog()
	d.Level = DeploymentLevel - 1
	d.addVolumeEvent("volume-removed", "stage", "", "")
	d.addEvent("scaled", "stage-a", 0, "", "")
	if slices.ContainsFunc(d.Events, func(e Event) bool { return e.Share != "" }) {
		t.Errorf("events = %+v, want none with a share", d.Events)
	}
}
