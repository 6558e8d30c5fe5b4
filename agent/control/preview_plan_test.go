package control

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

// stateWithPreviews has previews with three services each. The nth expires at time n.
func stateWithPreviews(n int) *fsm.State {
	v := &fsm.State{Level: fsm.NewestLevel, Projects: []fsm.Project{{Name: "shop"}}, ACME: fsm.ACME{Directory: "https://acme.example"}}
	for i := 1; i <= n; i++ {
		name := fmt.Sprintf("%03d", i)
		v.Projects = append(v.Projects, fsm.Project{Name: "shop-" + name, Isolated: true, Preview: fsm.Preview{Parent: "shop", Name: name, Expires: int64(i)}})
		for _, service := range []string{"api", "db", "web"} {
			spec := appspec.Spec{Name: "shop-" + name + "-" + service, Project: "shop-" + name, Hosts: []string{name + "-shop.example"}}
			v.Services = append(v.Services, fsm.Service{Name: spec.Name, Spec: spec, Decision: fsm.Decision{Desired: 1}, Revisions: []fsm.Revision{{Number: 1, Spec: spec}}})
		}
	}
	return v
}

func TestPreviewsAreRemovedStepByStep(t *testing.T) {
	v := stateWithPreviews(4)
	v.Projects[1].Preview.Removing, v.Projects[2].Preview.Removing, v.Services = true, true, v.Services[3:]
	var got []fsm.Command
	for _, a := range planPreviewRemovals(v, 3) {
		got = append(got, a.Command)
	}
	if want := []fsm.Command{fsm.PurgePreview{Project: "shop-001"}, fsm.RemovePreview{Parent: "shop", Name: "003", Expired: 3}}; !slices.Equal(got, want) {
		t.Errorf("plan = %+v, want %+v", got, want)
	}
}

func TestOtherCertificatesAreOrderedBeforeThoseOfPreviews(t *testing.T) {
	v := stateWithPreviews(5)
	v.Services = append(v.Services, fsm.Service{Name: "web", Spec: appspec.Spec{Project: "shop", Hosts: []string{"www.other"}}})
	want := func(names string) {
		t.Helper()
		if orders, _, _ := planCertificates(v, 1000); strings.Join(orders, " ") != names {
			t.Errorf("orders = %q, want %q", orders, names)
		}
	}
	want("www.other")
	v.Certificates = []fsm.Certificate{{Names: []string{"www.other"}, RetryAt: 2000}}
	want("001-shop.example 002-shop.example 003-shop.example")
	v.Certificates = slices.Insert(v.Certificates, 0, fsm.Certificate{Names: []string{"*.example"}, Uploaded: true, Pair: fsm.KeyPair{Until: 1e12}})
	want("")
}

func TestBrokenPreviewDoesNotHoldUpAReboot(t *testing.T) {
	v := stateWithPreviews(1)
	v.Services[0].Task = fsm.Task{Phase: fsm.Running, Node: "a"}
	if missing, work := missingContainers(v), unfinishedWork(v, "a"); len(missing) > 0 || work != "" {
		t.Errorf("the reboot waits for %v and %q", missing, work)
	}
	v.Projects[1].Preview = fsm.Preview{}
	if missing, work := missingContainers(v), unfinishedWork(v, "a"); len(missing) == 0 || work == "" {
		t.Errorf("for another project, the reboot waits for only %v and %q", missing, work)
	}
}

func TestBrokenPreviewDoesNotHoldUpADrain(t *testing.T) {
	c := newPreviewCluster(t, 4096, 4096)
	c.up("a", 100)
	c.run(time.Minute)
	node := c.Containers[0].Node
	c.do(fsm.DrainNode{ID: node, Deadline: c.Stamp + time.Hour.Milliseconds()})
	for range 2 { // before and after the replacement is placed
		if plan := planPreviewEvictions(c.State, c.Stamp); len(plan) > 0 {
			t.Fatalf("plan = %+v, want none while the container can move", plan)
		}
		for _, a := range planRows(c.State, c.Stamp) {
			c.do(a.Command)
		}
	}
	standIn := c.Containers[1]
	c.do(fsm.Observe{Service: standIn.Service, Number: standIn.Number, Generation: standIn.Generation, Node: standIn.Node, Phase: fsm.Stopped})
	c.Stamp += 10 * time.Minute.Milliseconds()
	for _, a := range planPreviewEvictions(c.State, c.Stamp) {
		c.do(a.Command)
	}
	if p, _ := c.Project("shop-a"); !p.Preview.Sleep.Asleep {
		t.Fatalf("the preview stays awake, although %q", DrainObstacles(c.State, node, c.Stamp))
	}
	c.run(time.Minute)
	c.do(fsm.UsePreview{Project: "shop-a"})
	if c.run(time.Minute); len(c.Containers) != 1 || c.Containers[0].Node == node {
		t.Errorf("containers = %+v, want one on the other node", c.Containers)
	}
}

func BenchmarkPlanPreviewRemovals(b *testing.B) {
	v := stateWithPreviews(100)
	for b.Loop() {
		planPreviewRemovals(v, 0)
	}
}

// previewCluster runs the plans for rows and sleep on nodes whose containers start and stop at once.
type previewCluster struct {
	t *testing.T
	*fsm.State
}

func newPreviewCluster(t *testing.T, memoryMiB ...int64) *previewCluster {
	s := &fsm.State{Level: fsm.ProjectLevel, Stamp: 1e6,
		Projects: []fsm.Project{{Name: "shop", Settings: fsm.ProjectSettings{Previews: fsm.PreviewSettings{Domain: "preview.example"}}}}}
	for i, size := range memoryMiB {
		s.Nodes = append(s.Nodes, fsm.Node{ID: fmt.Sprint("n", i+1), Status: fsm.NodeAlive, MemoryMiB: size})
	}
	return &previewCluster{t, s}
}

func (c *previewCluster) do(command fsm.Command) {
	c.t.Helper()
	var err error
	if c.State, _, err = fsm.Apply(c.State, c.Applied+1, 1, c.Stamp+1, command); err != nil && !isRefusal(err) {
		c.t.Fatalf("%T: %v", command, err)
	}
}

func previewSpec(project, name string, memoryMiB int64) appspec.Spec {
	return appspec.Spec{Name: project + "-" + name, Project: project, Image: "app", Private: true, Scale: appspec.Scale{Min: 1, Max: 1},
		Separated: appspec.Separated{Services: map[string]string{name: project + "-" + name}}, Resources: appspec.Resources{MemoryMiB: memoryMiB}}.WithDefaults()
}

// up creates the preview shop-NAME with one service for each limit.
func (c *previewCluster) up(name string, limits ...int64) {
	c.do(fsm.PutPreview{Parent: "shop", Name: name, Expires: 1e12})
	for i, limit := range limits {
		c.do(fsm.PutService{Spec: previewSpec("shop-"+name, fmt.Sprint("s", i), limit)})
	}
}

// run lets time pass in steps, and fails if a preview's container is ever placed without room.
func (c *previewCluster) run(d time.Duration) {
	c.t.Helper()
	for range 20 {
		next := *c.State
		next.Stamp += d.Milliseconds() / 20
		c.State = &next
		for _, plan := range []func(*fsm.State, int64) []Action{planScale, planRollout, planRows, planSleep} {
			for _, a := range plan(c.State, c.Stamp) {
				c.do(a.Command)
				if p, ok := a.Command.(fsm.Place); ok && strings.HasPrefix(p.Service, "shop-") {
					c.checkMemory(p.Node)
				}
			}
		}
		for _, row := range c.Containers {
			observe := fsm.Observe{Service: row.Service, Number: row.Number, Generation: row.Generation, Node: row.Node, Phase: fsm.Running}
			switch {
			case row.Desired == fsm.Draining:
				c.do(fsm.Stop{Row: row.Row()})
			case row.Desired == fsm.Stopped:
				observe.Phase = fsm.Stopped
				c.do(observe)
			case row.Observed != fsm.Running:
				c.do(observe)
			case !row.Status:
				c.do(fsm.SetStatus{Row: row.Row(), Status: true})
			}
		}
	}
}

func (c *previewCluster) checkMemory(node string) {
	n, _ := c.Node(node)
	for _, row := range c.RowsOn(node) {
		sv, _ := c.Service(row.Service)
		if n.MemoryMiB -= sv.Spec.Resources.PlacementMemoryMiB(); n.MemoryMiB < 0 {
			c.t.Fatalf("a preview has overcommitted %s: %+v", node, c.RowsOn(node))
		}
	}
}

func (c *previewCluster) wantRunning(services ...string) {
	c.t.Helper()
	var have []string
	for _, row := range c.Containers {
		have = append(have, strings.TrimPrefix(row.Service, "shop-"))
	}
	if !slices.Equal(have, services) {
		c.t.Fatalf("containers of %q, want %q", have, services)
	}
}

func TestIdlePreviewSleepsAndWakes(t *testing.T) {
	c := newPreviewCluster(t, 4096)
	c.do(fsm.PutService{Spec: previewSpec("prod", "web", 512)})
	c.up("a", 512, 512)
	c.run(14 * time.Minute)
	c.wantRunning("prod-web", "a-s0", "a-s1")
	c.run(2 * time.Minute)
	c.wantRunning("prod-web")
	c.do(fsm.UsePreview{Project: "shop-a"})
	c.run(time.Second)
	c.wantRunning("prod-web", "a-s0", "a-s1")
}

func TestRunningUpCountsAsUse(t *testing.T) {
	c := newPreviewCluster(t, 2048)
	c.up("a", 1024)
	c.up("b", 512)
	holdLock := func(d time.Duration) {
		for range d / (20 * time.Second) {
			c.do(fsm.LockProject{Project: "shop/a", ID: "up"})
			c.run(20 * time.Second)
		}
	}
	holdLock(16 * time.Minute)
	c.wantRunning("a-s0")
	c.run(time.Minute) // the lock expires
	c.wantRunning()

	c.do(fsm.UsePreview{Project: "shop-a"})
	holdLock(2 * time.Minute)
	c.up("c", 1024, 1024)
	holdLock(time.Minute)
	c.wantRunning("a-s0")
	c.do(fsm.PutService{Spec: previewSpec("prod", "web", 1500)})
	holdLock(time.Minute)
	c.wantRunning("prod-web")
}

func TestLongestIdlePreviewMakesRoom(t *testing.T) {
	c := newPreviewCluster(t, 2048)
	c.up("a", 1024)
	c.up("b", 1024)
	c.run(2 * time.Minute)
	c.do(fsm.UsePreview{Project: "shop-a"})
	c.run(2 * time.Minute)
	c.up("c", 512, 512)
	c.run(time.Second)
	c.wantRunning("a-s0", "c-s0", "c-s1")
}

func TestPreviewInUseIsNotStoppedForAnother(t *testing.T) {
	c := newPreviewCluster(t, 2048)
	c.up("a", 1024)
	c.run(2 * time.Minute)
	c.do(fsm.UsePreview{Project: "shop-a"})
	c.up("b", 1024, 1024)
	c.run(30 * time.Second)
	c.wantRunning("a-s0") // not even the half that would fit
	if reason := UnplacedRows(c.State, c.Stamp)["shop-b-s0"].Reason; !strings.HasPrefix(reason, "no room for the 1024 MiB") {
		t.Errorf("reason = %q, want that there is no room", reason)
	}
	c.run(time.Minute)
	c.wantRunning("b-s0", "b-s1")
	if p, _ := c.Project("shop-b"); p.Preview.Sleep.NoRoom != "" {
		t.Errorf("NoRoom = %q after it has started", p.Preview.Sleep.NoRoom)
	}
}

func TestNoPreviewSleepsInVain(t *testing.T) {
	c := newPreviewCluster(t, 2048)
	c.do(fsm.PutService{Spec: previewSpec("prod", "web", 1500)})
	c.up("a", 256)
	c.run(2 * time.Minute)
	c.up("b", 1024)
	c.run(time.Minute)
	c.wantRunning("prod-web", "a-s0")
}

func TestPreviewGivesWayAndWakesElsewhere(t *testing.T) {
	c := newPreviewCluster(t, 4096, 1024)
	c.up("a", 1024)
	c.run(time.Minute)
	c.do(fsm.UsePreview{Project: "shop-a"})
	c.do(fsm.PutService{Spec: previewSpec("prod", "web", 3500)})
	c.run(time.Second)
	c.wantRunning("prod-web")
	c.do(fsm.UsePreview{Project: "shop-a"})
	c.run(time.Second)
	c.wantRunning("prod-web", "a-s0")
}

func TestPreviewWaitsForRoomOnTheNodeOfItsVolume(t *testing.T) {
	c := newPreviewCluster(t, 4096, 2048)
	c.up("a")
	db := previewSpec("shop-a", "db", 1024)
	db.Volumes = []appspec.Volume{{Name: "shop-a-data", Target: "/data", Scope: appspec.ScopeCluster}}
	db.Separated.Volumes = map[string]string{"data": "shop-a-data"}
	c.do(fsm.PutService{Spec: db})
	c.run(time.Minute)
	c.wantRunning("a-db")
	c.run(20 * time.Minute)
	c.do(fsm.PutService{Spec: previewSpec("prod", "web", 3500)})
	c.run(time.Second)
	c.do(fsm.UsePreview{Project: "shop-a"})
	c.run(time.Second)
	c.wantRunning("prod-web")
	if p, _ := c.Project("shop-a"); p.Preview.Sleep.NoRoom == "" {
		t.Error("the preview does not say that there is no room")
	}
}

func TestBusyPreviewStaysAwake(t *testing.T) {
	const now = 1e6 + 30*60_000
	for name, tc := range map[string]struct {
		outcome  fsm.Outcome
		task     fsm.Phase
		runOnce  bool
		failures int
		sleeps   bool
	}{
		"rollout":           {outcome: fsm.Rolling},
		"before":            {outcome: fsm.Good, task: fsm.Running},
		"run_once":          {outcome: fsm.Failed, runOnce: true},
		"crashing run_once": {outcome: fsm.Rolling, runOnce: true, failures: 5, sleeps: true},
		"crashing server":   {outcome: fsm.Failed, failures: 5, sleeps: true},
	} {
		c := newPreviewCluster(t, 4096)
		c.up("a", 512)
		sv := &c.Services[0]
		sv.Revisions[0].Outcome, sv.Task.Phase, sv.Spec.RunOnce = tc.outcome, tc.task, tc.runOnce
		c.Containers = []fsm.Container{{Service: sv.Name, Number: 1, Build: 1, Node: "n1", Desired: fsm.Running, Failures: tc.failures}}
		if plan := planSleep(c.State, now); (len(plan) > 0) != tc.sleeps {
			t.Errorf("%s: plan = %+v, want sleep: %t", name, plan, tc.sleeps)
		}
	}
}

func TestIdlePlansLookAtSleepersOnlyNowAndThen(t *testing.T) {
	c := newPreviewCluster(t, 4096)
	c.up("a", 512)
	c.run(time.Hour)
	var sawSleeper, due bool
	plan := new(leaderTerm).skipSleepers(func(v *fsm.State, _ int64) []Action {
		if sawSleeper = len(v.Services) > 0; due {
			return []Action{{}}
		}
		return nil
	})
	for _, step := range []struct {
		name   string
		before func()
		after  int64
		want   bool
	}{
		{"first pass", func() {}, 0, true},
		{"idle pass", func() {}, 1000, false},
		{"after the interval", func() {}, 30_000, true},
		{"after a change", func() { c.do(fsm.Note{What: "note"}) }, 31_000, true},
		{"with an action", func() { due = true }, 32_000, true},
	} {
		step.before()
		if plan(c.State, c.Stamp+step.after); sawSleeper != step.want {
			t.Errorf("%s: the plan has seen the whole state: %t, want %t", step.name, sawSleeper, step.want)
		}
	}
}

func TestPreviewWithoutLimitsFitsOnASmallMachine(t *testing.T) {
	c := newPreviewCluster(t, 1900)
	c.do(fsm.PutService{Spec: previewSpec("prod", "web", 512)})
	c.up("a", appspec.Unlimited, appspec.Unlimited, appspec.Unlimited, appspec.Unlimited)
	c.run(time.Minute)
	c.wantRunning("prod-web", "a-s0", "a-s1", "a-s2", "a-s3")
}

func TestPreviewWakesJustAfterItsNodeHasDied(t *testing.T) {
	c := newPreviewCluster(t, 4096, 2048)
	c.up("a", 512)
	c.run(time.Hour)
	c.do(fsm.UsePreview{Project: "shop-a"})
	for _, a := range planRows(c.State, c.Stamp) {
		c.do(a.Command)
	}
	if len(c.RowsOn("n1")) != 1 {
		t.Fatalf("rows = %+v, want one on n1", c.Containers)
	}
	c.do(fsm.SetNodeStatus{ID: "n1", Status: fsm.NodeDead, Seen: c.Applied})
	if !c.ExpectsContainer(c.Services[0]) {
		t.Error("requests do not wait for the container on another node")
	}
	for _, a := range planHealth(c.State, nil, c.Stamp, 0) {
		c.do(a.Command)
	}
	c.run(time.Second)
	if rows := c.RowsOn("n2"); len(rows) != 1 || !rows[0].Status {
		t.Errorf("rows = %+v, want a healthy one on n2", c.Containers)
	}
}

// rehearse creates the rehearsal shop-r with one service, in a project that allows no previews.
func (c *previewCluster) rehearse(memoryMiB int64) {
	c.Level, c.Projects[0].Settings = fsm.DeploymentLevel, fsm.ProjectSettings{}
	c.do(fsm.PutPreview{Parent: "shop", Name: "r", Expires: 1e12, Rehearsal: true})
	c.do(fsm.PutService{Spec: previewSpec("shop-r", "db", memoryMiB)})
}

func TestIdleRehearsalStaysAwakeUntilItsMemoryIsNeeded(t *testing.T) {
	c := newPreviewCluster(t, 4096)
	c.rehearse(3072)
	c.run(2 * time.Hour)
	c.wantRunning("r-db")
	c.do(fsm.PutService{Spec: previewSpec("prod", "web", 2048)})
	c.run(time.Minute)
	c.wantRunning("prod-web")

	c.do(fsm.PutPreview{Parent: "shop", Name: "r", Expires: 2e12, Rehearsal: true}) // a renewal wakes it
	c.run(time.Minute)
	c.wantRunning("prod-web")
	if p, _ := c.Project("shop-r"); !strings.Contains(p.Preview.Sleep.NoRoom, "no room for the 3072 MiB") {
		t.Errorf("sleep = %+v, want that it has no room", p.Preview.Sleep)
	}
}

func TestRehearsalExpires(t *testing.T) {
	c := newPreviewCluster(t, 4096)
	c.rehearse(512)
	for range 2 {
		for _, a := range planPreviewRemovals(c.State, 1e12) {
			c.do(a.Command)
		}
	}
	if len(c.Projects) != 1 || len(c.Services) > 0 {
		t.Errorf("projects = %+v, services = %+v; want only the parent", c.Projects, c.Services)
	}
}

func TestOpenedBackupNeverSleepsAndYieldsOnlyToProduction(t *testing.T) {
	c := newPreviewCluster(t, 4096)
	c.Level = fsm.IntegrityLevel
	c.do(fsm.PutPreview{Parent: "shop", Name: "b", Expires: 1e12, Rehearsal: true, OpenedBackup: true})
	c.do(fsm.PutService{Spec: previewSpec("shop-b", "db", 3072)})
	c.run(time.Hour)
	if plan := planSleep(c.State, c.Stamp+(48*time.Hour).Milliseconds()); len(plan) > 0 {
		t.Errorf("plan for an idle copy = %+v, want no action", plan)
	}
	c.do(fsm.PutPreview{Parent: "shop", Name: "r", Expires: 1e12, Rehearsal: true})
	c.do(fsm.PutService{Spec: previewSpec("shop-r", "db", 3072)})
	c.run(time.Minute)
	c.wantRunning("b-db")
	c.do(fsm.PutService{Spec: previewSpec("prod", "web", 2048)})
	c.run(time.Minute)
	c.wantRunning("prod-web")
	if p, exists := c.Project("shop-b"); exists && !p.Preview.Removing {
		t.Errorf("copy = %+v, want it removed", p.Preview)
	}
}

func TestPreviewSleepsBeforeAnOpenedBackupIsRemoved(t *testing.T) {
	c := newPreviewCluster(t, 4096)
	c.Level = fsm.IntegrityLevel
	c.do(fsm.PutPreview{Parent: "shop", Name: "b", Expires: 1e12, Rehearsal: true, OpenedBackup: true})
	c.do(fsm.PutService{Spec: previewSpec("shop-b", "db", 1024)})
	c.run(time.Minute)
	c.up("p", 1024)
	c.run(time.Minute)
	c.wantRunning("b-db", "p-s0")
	c.do(fsm.PutService{Spec: previewSpec("prod", "web", 2200)})
	c.run(time.Minute)
	c.wantRunning("prod-web", "b-db")
}
