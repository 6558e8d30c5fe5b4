package fsm

import (
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"orch/fsm/appspec"
)

// eventLog returns a draft with that many grants in its event log.
func eventLog(level, grants int) *draft {
	d := &draft{State: State{Level: level}}
	for range grants {
		d.addEventAfter(1, "granted", "")
	}
	return d
}

func (d *draft) addEventAfter(ms int64, kind, service string) {
	d.index, d.Stamp = d.index+1, d.Stamp+ms
	d.addEvent(kind, service, 1, "n1", "")
}

func (d *draft) crash(service string) {
	for _, kind := range []string{"died", "back-off", "relaunched", "healthy"} {
		d.addEventAfter(14_000, kind, service)
	}
}

// crashesToFillTwice is how many calls of crash add twice as many events as a full log has.
const crashesToFillTwice = 2 * MaxEvents / 4

func (d *draft) countEvents(service string) int {
	return len(filter(d.Events, func(e Event) bool { return e.Service == service }))
}

func TestCrashLoopKeepsOtherEvents(t *testing.T) {
	for _, c := range []struct{ level, before, loops, wantGrants, wantDB int }{
		{ProjectLevel - 1, 500, 1, 0, 0},
		{ProjectLevel, 500, 1, 500, 4},
		{ProjectLevel, MaxEvents, 1, MaxEvents - healthEventsPerService - 4, 4},
		{ProjectLevel, 500, 80, 500, 0},
	} {
		d := eventLog(c.level, c.before)
		d.crash("db")
		for i := range crashesToFillTwice {
			d.crash(fmt.Sprint("web", i%c.loops))
		}
		grants, db, last := d.countEvents(""), d.countEvents("db"), d.Events[len(d.Events)-1]
		if len(d.Events) != MaxEvents || grants != c.wantGrants || db != c.wantDB || last.Index != d.index {
			t.Errorf("%+v: %d events, with %d grants and %d of db, and the last is %+v", c, len(d.Events), grants, db, last)
		}
	}
}

func TestNewEventsReplaceThoseOfAnOldCrashLoop(t *testing.T) {
	d := eventLog(ProjectLevel, 100)
	for range crashesToFillTwice {
		d.crash("web")
	}
	for range 800 {
		d.addEventAfter(1000, "granted", "")
	}
	if got := d.countEvents(""); got != 900 {
		t.Errorf("%d grants are left, want all 900", got)
	}
}

func TestBurstOfRepairsStaysForFollowers(t *testing.T) {
	d := eventLog(ProjectLevel, MaxEvents)
	for range 100 {
		d.addEventAfter(1, "relaunched", "web")
	}
	if got := d.countEvents("web"); got != 100 {
		t.Errorf("%d events of the burst are left, want all 100", got)
	}
}

func TestCrashLoopAmongManyServicesKeepsItsShare(t *testing.T) {
	d := eventLog(ProjectLevel, MaxEvents-300)
	for i := range 300 {
		d.addEventAfter(1000, "healthy", fmt.Sprint("app", i%100))
	}
	for range 10 {
		d.crash("web")
	}
	if web, grants := d.countEvents("web"), d.countEvents(""); web != healthEventsPerService || grants != MaxEvents-300 {
		t.Errorf("%d events of web and %d grants are left, want %d and all", web, grants, healthEventsPerService)
	}
}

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
		d.Services = append(d.Services, Service{Name: name, Spec: appspec.Spec{Project: name}})
		d.Volumes = append(d.Volumes, VolumeRecord{Key: name, Project: name})
	}
	return d
}

func TestNobodyPushesOutTheEventsOfOthers(t *testing.T) {
	start := sharedEventLog()
	before := map[string]int{"": 300, "shop": 600, "stage": 30, "stage-a": 20, "stage-b": 20, "stage-r": 20}
	for service, count := range before {
		for range count {
			start.addEventAfter(1, "earlier", service)
		}
	}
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
		d := &draft{State: start.State, index: start.index}
		d.Events = slices.Clone(start.Events)
		for d.index < start.index+2*eventsPerShare { // fills the share, and then replaces its events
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
	for range crashesToFillTwice {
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

// withProjects adds projects that have a service of their name. If parent is set, they are its previews.
func withProjects(d *draft, parent string, count int) (names []string) {
	for i := range count {
		p := Project{Name: fmt.Sprintf("x%s-%03d", parent, i)}
		p.Preview.Parent = parent
		d.Projects, names = append(d.Projects, p), append(names, p.Name)
		d.Services = append(d.Services, Service{Name: p.Name, Spec: appspec.Spec{Project: p.Name}})
	}
	return names
}

func TestEventEvictionKeepsItsBounds(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		d := sharedEventLog()
		projects := withProjects(d, "", rapid.IntRange(0, 12).Draw(t, "projects"))
		previews := withProjects(d, "stage", rapid.SampledFrom([]int{1, 130, 300}).Draw(t, "previews"))
		groups := rapid.SampledFrom([][]string{previews, append(projects, "gone", "", "stage-r"), {"shop"}})
		kinds := rapid.SampledFrom([]string{"scaled", "died", "image-came"})
		newEvent := func(kind, project string) Event {
			d.index, d.Stamp = d.index+1, d.Stamp+1000
			return Event{Index: d.index, At: d.Stamp, Kind: kind, Service: project, Project: project}
		}
		for range 8 { // fills the log without the cost of copying it
			names, kind := groups.Draw(t, "group"), kinds.Draw(t, "kind")
			for i := range rapid.SampledFrom([]int{3, 249, 250}).Draw(t, "count") {
				e := newEvent(kind, names[i%len(names)])
				e.Share = d.shareOf(e)
				d.Events = append(d.Events, e)
			}
		}
		for range 20 {
			before := len(d.Events)
			d.appendEvent(newEvent(kinds.Draw(t, "kind"), rapid.SampledFrom(groups.Draw(t, "group")).Draw(t, "project")))
			after := len(d.Events)
			if err := checkEvents(&d.State); err != nil || after < before || d.Events[after-1].Index != d.index {
				t.Fatalf("%d events became %d, ending with %+v: %v", before, after, d.Events[after-1], err)
			}
		}
	})
}

func TestManyPreviewsWithFewEventsEachMakeRoom(t *testing.T) {
	d := sharedEventLog()
	d.Events = make([]Event, MaxEvents)
	previews := withProjects(d, "stage", 125)
	for i := range eventsPerShare + 10 {
		d.addEventAfter(1, "scaled", previews[i%len(previews)])
	}
	if len(d.Events) != MaxEvents+eventsPerShare {
		t.Errorf("%d events, want %d", len(d.Events), MaxEvents+eventsPerShare)
	}
}

func TestProjectsWithoutServicesMakeRoomFirst(t *testing.T) {
	d := sharedEventLog()
	d.Events = slices.Repeat([]Event{{Service: "shop", Project: "shop"}}, MaxEvents)
	for i := range maxSharedEvents - MaxEvents {
		d.Events = append(d.Events, Event{Project: fmt.Sprint("gone-", i%10), Number: i})
	}
	d.addEventAfter(1, "scaled", "stage")
	if got := d.countEvents("shop"); got != MaxEvents || d.Events[MaxEvents].Number != 1 {
		t.Errorf("shop has %d events before %+v, want all, and number 0 dropped", got, d.Events[MaxEvents])
	}
}

func TestImageAndCertificateEventsCountForTheirProject(t *testing.T) {
	d := sharedEventLog()
	d.Nodes = []Node{{ID: "n1"}}
	d.Services[2].Revisions = []Revision{{Digest: "pulled", Spec: appspec.Spec{Hosts: []string{"a.example"}}}}
	d.Images = []KeptImage{{Key: "pulled"}, {Key: "pushed", ProjectNames: []ProjectImageName{{"stage-a", "app"}}}}
	d.Certificates = []Certificate{{Names: []string{"a.example"}}}
	for _, c := range []Command{HaveImage{Node: "n1", Key: "pulled", Failed: true, Reason: "x"},
		HaveImage{Node: "n1", Key: "pushed", Has: true, Reason: "x"}, DropImage{Key: "pushed"},
		EndOrder{Name: "a.example", Reason: "x"}} {
		d.Events = nil
		if _, err := c.apply(d); err != nil || len(d.Events) != 1 ||
			d.Events[0].Share != appspec.PreviewsPrefix+"stage" {
			t.Errorf("%+v: events = %+v, %v; want one in the share of the previews of stage", c, d.Events, err)
		}
	}
}

// BenchmarkEventInFullLog adds to a log that the given number of projects have filled.
func BenchmarkEventInFullLog(b *testing.B) {
	for _, c := range []struct{ level, projects int }{{ProjectLevel, 4}, {NewestLevel, 4}, {NewestLevel, 20}} {
		b.Run(fmt.Sprintf("level=%d/projects=%d", c.level, c.projects), func(b *testing.B) {
			d := &draft{State: State{Level: c.level}}
			names := withProjects(d, "", c.projects)
			add := func() {
				d.addEventAfter(1, []string{"scaled", "placed", "healthy"}[d.index%3], names[int(d.index)%len(names)])
			}
			for range 4 * MaxEvents {
				add()
			}
			for b.Loop() {
				add()
			}
			b.ReportMetric(float64(len(d.Events)), "events")
		})
	}
}
