package control

import (
	"slices"
	"testing"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

func withSingleWriter(s *appspec.Spec) {
	s.Volumes, s.Scale.Max = []appspec.Volume{{Name: "data", Target: "/data", Scope: appspec.ScopeCluster}}, 1
}

// newMigratingCluster serves app:1, while app:2 waits for a migration that is running.
func newMigratingCluster(t *testing.T, level int, edit func(*appspec.Spec)) *lifecycleCluster {
	app := dependent("app:1", "migrate", appspec.ConditionCompleted)
	edit(&app)
	c := newLifecycleCluster(t, migration("migrate:1"), app)
	c.apply(fsm.SetLevel{Level: level, Seen: c.s.Applied})
	c.exit("migrate", true)
	app.Image, app.Before = "app:2", []string{"check"}
	c.deploy(migration("migrate:2"), app)
	return c
}

func (c *lifecycleCluster) stopAndStart(service string) {
	for _, stopped := range []bool{true, false} {
		c.apply(fsm.StopService{Service: service, Stopped: stopped})
		c.advance(time.Minute)
	}
}

func (c *lifecycleCluster) wantServing(service string, want ...string) {
	c.t.Helper()
	var got []string
	for _, row := range c.s.Rotation(service) {
		got = append(got, row.Image)
	}
	if !slices.Equal(got, want) {
		c.t.Fatalf("%s serves %q, want %q; next: %+v", service, got, want, Upcoming(c.s, c.now, nil))
	}
}

func TestLastGoodVersionReturnsAfterFailedMigration(t *testing.T) {
	for name, edit := range map[string]func(*appspec.Spec){"stateless": noEdit, "single writer": withSingleWriter} {
		t.Run(name, func(t *testing.T) {
			c := newMigratingCluster(t, fsm.ProjectLevel, edit)
			c.exit("migrate", false)
			c.stopAndStart("app")
			c.wantServing("app", "app:1")

			c.apply(fsm.RemoveService{Name: "migrate"})
			c.stopAndStart("app")
			c.wantServing("app", "app:1")

			c.deploy(migration("migrate:3"))
			c.exit("migrate", true)
			sv, _ := c.s.Service("app")
			c.apply(fsm.EndTask{Service: "app", Build: 2, Attempt: 1, Node: sv.Task.Node, Good: true})
			c.advance(2 * time.Minute)
			c.wantServing("app", "app:2")
		})
	}
}

func TestStoppedVersionStaysAwayWhileMigrationRuns(t *testing.T) {
	c := newMigratingCluster(t, fsm.ProjectLevel, noEdit)
	c.stopAndStart("app")
	c.wantServing("app")
	c.exit("migrate", false)
	c.wantServing("app", "app:1")
}

func TestLostLastContainerReturnsWhileMigrationRuns(t *testing.T) {
	c := newMigratingCluster(t, fsm.ProjectLevel, withSingleWriter)
	c.apply(fsm.Stop{Row: c.s.Rows("app")[0].Row()})
	c.apply(fsm.Forget{Row: c.s.Rows("app")[0].Row()})
	c.advance(time.Minute)
	c.wantServing("app", "app:1")
}

func TestLastGoodVersionNeedsLevel18(t *testing.T) {
	c := newMigratingCluster(t, fsm.ProjectLevel-1, noEdit)
	c.exit("migrate", false)
	c.stopAndStart("app")
	c.wantServing("app")
}

// A revision that was chosen manually is not rolled back when its before command fails.
func TestLastGoodVersionReturnsAfterFailedBeforeCommand(t *testing.T) {
	c := newBeforeCluster(t, withSingleWriter)
	c.apply(fsm.SetLevel{Level: fsm.ProjectLevel, Seen: c.s.Applied})
	c.put(nextImage)
	c.endTask(fsm.EndTask{})
	c.apply(fsm.RollBack{Service: "shop", Left: 3, To: 2})
	c.run(time.Minute)
	c.wantOutcome(4, fsm.Failed)
	for _, stopped := range []bool{true, false} {
		c.apply(fsm.StopService{Service: "shop", Stopped: stopped})
		c.run(time.Minute)
	}
	c.wantRows(1, "shop:1")
}

func TestImageOfLastGoodVersionIsWantedAgain(t *testing.T) {
	c := newMigratingCluster(t, fsm.ProjectLevel, noEdit)
	c.apply(fsm.Observe{Service: "app", Number: 1, Generation: 1, Node: c.s.Rows("app")[0].Node, Phase: fsm.Running,
		LocalAddr: "10.0.0.1:80", ImageID: "sha256:1", Fingerprint: "one"})
	c.exit("migrate", false)
	c.stopAndStart("app")
	sv, _ := c.s.Service("app")
	key := sv.Revisions[0].ImageKey()
	if wanted := c.s.WantedImages(); !slices.Contains(wanted, key) {
		t.Fatalf("wanted images = %q, want %q", wanted, key)
	}
	c.apply(fsm.HaveImage{Node: "b", Key: key, Has: true})
	c.advance(time.Minute)
	c.wantServing("app", "app:1")
}
