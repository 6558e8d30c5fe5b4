package fsm

import (
	"bytes"
	"errors"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"orch/fsm/appspec"
)

const sleeper = "shop-pr-1"

// sleepCluster applies commands one second apart to a cluster with one node and one preview.
type sleepCluster struct {
	t interface{ Fatalf(string, ...any) }
	*State
}

func newSleepCluster(t interface{ Fatalf(string, ...any) }) *sleepCluster {
	return &sleepCluster{t, &State{Level: ProjectLevel, Stamp: 1000, Nodes: []Node{{ID: "n1", Status: NodeAlive}}, Projects: []Project{
		{Name: "shop", Settings: ProjectSettings{Previews: PreviewSettings{Domain: "preview.example"}}},
		{Name: sleeper, Isolated: true, Preview: Preview{Parent: "shop", Name: "pr-1"}}}}}
}

func (c *sleepCluster) try(command Command) (err error) {
	c.State, _, err = Apply(c.State, c.Applied+1, 1, c.Stamp+1000, command)
	if broken := Check(c.State); broken != nil {
		c.t.Fatalf("%#v: %v", command, broken)
	}
	return err
}

func (c *sleepCluster) do(commands ...Command) {
	for _, command := range commands {
		if err := c.try(command); err != nil {
			c.t.Fatalf("%#v: %v", command, err)
		}
	}
}

func (c *sleepCluster) sleepState() PreviewSleep { p, _ := c.Project(sleeper); return p.Preview.Sleep }
func (c *sleepCluster) service(name string) Service {
	sv, _ := c.Service(sleeper + "-" + name)
	return sv
}

func (c *sleepCluster) row(name string) Container {
	row, _ := c.Container(sleeper+"-"+name, 1)
	return row
}

func (c *sleepCluster) start(name string) {
	service := sleeper + "-" + name
	c.do(Place{Service: service, Number: 1, Node: "n1", Port: 8000 + int(c.Applied)},
		Observe{Service: service, Number: 1, Generation: 1, Node: "n1", Phase: Running})
	c.do(SetStatus{Row: c.row(name).Row(), Status: true})
}

func (c *sleepCluster) deploy(name string, dependsOn map[string]string) {
	spec := isolatedSpec(sleeper, name)
	spec.DependsOn = dependsOn
	c.do(PutService{Spec: spec})
	c.start(name)
	c.do(EndRollout{Service: spec.Name, Revision: 1, Outcome: Good})
}

func (c *sleepCluster) fallAsleep() {
	c.do(SleepPreview{Project: sleeper, LastUsed: c.sleepState().LastUsed})
	for _, row := range c.Containers {
		c.do(Stop{Row: row.Row()}, Observe{Service: row.Service, Number: 1, Generation: 1, Node: "n1", Phase: Stopped})
	}
}

func TestUseMakesSleepStaleAndWakesNoReader(t *testing.T) {
	c := newSleepCluster(t)
	c.deploy("web", nil)
	seen, changed := c.sleepState().LastUsed, c.Changed
	c.do(UsePreview{Project: sleeper})
	if c.Changed != changed {
		t.Errorf("a use of an awake preview set Changed to %d, want %d", c.Changed, changed)
	}
	if err := c.try(SleepPreview{Project: sleeper, LastUsed: seen}); !errors.Is(err, ErrStale) {
		t.Errorf("sleep after a use: %v, want ErrStale", err)
	}
	if err := c.try(SleepPreview{Project: "shop"}); !errors.Is(err, ErrStale) {
		t.Errorf("sleep of a project that is no preview: %v, want ErrStale", err)
	}
}

func TestWakingFollowsDependsOnWithOneEvent(t *testing.T) {
	c := newSleepCluster(t)
	c.deploy("db", nil)
	c.deploy("cache", nil)
	c.deploy("web", map[string]string{sleeper + "-db": appspec.ConditionHealthy,
		sleeper + "-cache": appspec.ConditionHealthy})
	c.do(StopService{Service: sleeper + "-cache", Stopped: true})
	c.do(Stop{Row: c.row("cache").Row()}, Observe{Service: sleeper + "-cache", Number: 1, Generation: 1, Node: "n1", Phase: Stopped})
	events := len(c.Events)
	c.fallAsleep()
	c.do(UsePreview{Project: sleeper})
	if !c.service("cache").Stopped {
		t.Error("the service that was stopped by hand has started")
	}
	if err := c.try(Place{Service: sleeper + "-web", Number: 1, Node: "n1", Port: 8900}); !errors.Is(err, ErrStale) {
		t.Errorf("placing web before db is healthy: %v, want ErrStale", err)
	}
	c.start("db")
	c.start("web")
	var kinds []string
	for _, e := range c.Events[events:] {
		kinds = append(kinds, e.Kind)
	}
	if want := []string{"preview-sleeping", "preview-woke"}; !slices.Equal(kinds, want) {
		t.Errorf("events = %q, want %q", kinds, want)
	}
}

func TestStoppedPreviewHasNoSleepEvents(t *testing.T) {
	c := newSleepCluster(t)
	c.deploy("web", nil)
	c.fallAsleep()
	c.do(StopService{Service: sleeper + "-web", Stopped: true})
	events := len(c.Events)
	c.do(UsePreview{Project: sleeper})
	if c.fallAsleep(); len(c.Events) != events {
		t.Errorf("events = %+v, want none", c.Events[events:])
	}
	if c.do(StopService{Service: sleeper + "-web"}); c.service("web").Stopped || c.sleepState().Asleep {
		t.Error("start has not started it")
	}
}

func TestRequestsWaitForAPreviewWhoseNodeHasDied(t *testing.T) {
	c := newSleepCluster(t)
	c.deploy("web", nil)
	c.fallAsleep()
	c.do(UsePreview{Project: sleeper}, SetNodeStatus{ID: "n1", Seen: c.Applied, Status: NodeDead})
	if !c.ExpectsContainer(c.service("web")) {
		t.Error("no container is expected, although it can start on any node")
	}
}

func TestChangesToASleepingPreview(t *testing.T) {
	web := isolatedSpec(sleeper, "web")
	for name, tc := range map[string]struct {
		command            Command
		asleep, webStopped bool
	}{
		"stop":               {StopService{Service: web.Name, Stopped: true}, true, true},
		"start":              {StopService{Service: web.Name}, false, false},
		"restart":            {PutService{Spec: web, Restart: "2"}, false, false},
		"rollback":           {RollBack{Service: web.Name, Left: 2, To: 1}, false, false},
		"automatic rollback": {RollBack{Service: web.Name, Left: 2, To: 1, Failed: true}, true, false},
		"new service":        {PutService{Spec: isolatedSpec(sleeper, "worker")}, false, false},
		"preview up":         {PutPreview{Parent: "shop", Name: "pr-1", Expires: 1e9}, false, false},
	} {
		c := newSleepCluster(t)
		c.deploy("db", nil)
		c.deploy("web", nil)
		c.do(PutService{Spec: web, Restart: "1"})
		c.fallAsleep()
		if c.do(tc.command); c.service("db").Stopped != tc.asleep {
			t.Errorf("%s: db has stopped=%t, want %t", name, !tc.asleep, tc.asleep)
		}
		if c.do(UsePreview{Project: sleeper}); c.service("web").Stopped != tc.webStopped {
			t.Errorf("%s: after a use, web has stopped=%t, want %t", name, !tc.webStopped, tc.webStopped)
		}
	}
}

// Whatever happens, a preview sleeps as a whole, and only stop and start change what is stopped by hand.
// The commands are also idempotent, and modify no published state.
func TestSleepIsNotStop(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c := newSleepCluster(t)
		for range 40 {
			s, before, name := c.State, snapshotBytes(t, c.State), oneOf(t, "a", "b")
			spec, row := isolatedSpec(sleeper, name), c.row(name)
			command := oneOf[Command](t, UsePreview{Project: sleeper}, SetPreviewRoom{Project: sleeper, NoRoom: oneOf(t, "", "full")},
				SleepPreview{Project: sleeper, LastUsed: c.sleepState().LastUsed - oneOf[int64](t, 0, 0, 1)},
				PutService{Spec: spec, Restart: oneOf(t, "", "1", "2"), Stopped: oneOf(t, false, false, true)},
				StopService{Service: spec.Name, Stopped: oneOf(t, true, false)}, RemoveService{Name: spec.Name},
				RollBack{Service: spec.Name, Left: c.service(name).Newest().Number, To: 1, Failed: oneOf(t, true, false)},
				Place{Service: spec.Name, Number: 1, Node: "n1", Port: 8000 + int(c.Applied)}, Stop{Row: row.Row()}, Forget{Row: row.Row()})
			c.try(command)
			twice, _, _ := Apply(c.State, c.Applied+1, 1, c.Stamp, command)
			if !bytes.Equal(before, snapshotBytes(t, s)) || !sameContent(t, c.State, twice) {
				t.Fatalf("%#v modifies its input, or changes the state again", command)
			}
			for _, old := range s.Services {
				now, exists := c.Service(old.Name)
				stop, _ := command.(StopService)
				if exists && !old.Removing && stop.Service != old.Name && (old.Stopped && !old.Asleep) != (now.Stopped && !now.Asleep) {
					t.Fatalf("%#v changes whether %s is stopped by hand", command, old.Name)
				}
			}
		}
	})
}
