package control

import (
	"strings"
	"testing"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

func stuckWeb(edit func(*appspec.Spec)) appspec.Spec {
	spec := appspec.Spec{Name: "web", Image: "web:1"}
	edit(&spec)
	return spec.WithDefaults()
}

func withMissingLabel(s *appspec.Spec) { s.Nodes = map[string]string{"disk": "sdd"} }

func withBefore(s *appspec.Spec) { s.Before = []string{"migrate"} }

// deployWithPulls applies web with an image of which each node reports the same.
func (c *lifecycleCluster) deployWithPulls(spec appspec.Spec, report fsm.HaveImage) {
	report.Key = "sha256:d1"
	c.apply(fsm.PutService{Spec: spec, Digest: report.Key})
	for _, n := range c.s.Nodes {
		report.Node = n.ID
		c.apply(report)
	}
}

// wantStuck checks the reason of a service, which must be empty if want is.
func (c *lifecycleCluster) wantStuck(service, want string) {
	c.t.Helper()
	sv, _ := c.s.Service(service)
	got := StuckReason(c.s, sv, UnplacedRows(c.s, c.now), c.now)
	if !strings.Contains(got, want) || (got == "") != (want == "") {
		c.t.Errorf("%s is stuck for the reason %q, want %q", service, got, want)
	}
}

func newStuckCluster(t *testing.T) *lifecycleCluster {
	c := newLifecycleCluster(t)
	c.apply(fsm.SetLevel{Level: fsm.NewestLevel, Seen: c.s.Applied})
	return c
}

func TestSlowRolloutIsNotStuck(t *testing.T) {
	for name, begin := range map[string]func(*lifecycleCluster){
		"an update": func(c *lifecycleCluster) {
			c.deploy(stuckWeb(withSingleWriter))
			c.advance(time.Minute)
			c.deploy(stuckWeb(func(s *appspec.Spec) { withSingleWriter(s); nextImage(s) }))
		},
		"a slow pull": func(c *lifecycleCluster) {
			c.deployWithPulls(stuckWeb(noEdit), fsm.HaveImage{Reason: "pulling, 1MB of 9GB"})
		},
		"a long migration": func(c *lifecycleCluster) { c.deploy(stuckWeb(withBefore)) },
		"a slow server": func(c *lifecycleCluster) {
			c.unhealthy["web"] = true
			c.deploy(stuckWeb(func(s *appspec.Spec) { s.Health.StartTimeout = appspec.Duration(time.Hour) }))
		},
		"a long run of a dependency": func(c *lifecycleCluster) {
			c.deploy(migration("migrate:1"), stuckWeb(func(s *appspec.Spec) {
				s.DependsOn = map[string]string{"migrate": appspec.ConditionCompleted}
			}))
		},
		"a stopped service": func(c *lifecycleCluster) {
			c.apply(fsm.PutService{Spec: stuckWeb(withMissingLabel), Stopped: true})
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := newStuckCluster(t)
			begin(c)
			for range 5 * time.Minute / time.Second {
				c.advance(time.Second)
				c.wantStuck("web", "")
			}
		})
	}
}

func TestRenamedServiceIsNotStuckWhileItsPredecessorStops(t *testing.T) {
	c := newStuckCluster(t)
	c.deploy(stuckWeb(func(s *appspec.Spec) { withSingleWriter(s); s.Name, s.Private = "old", true }))
	c.apply(fsm.RemoveService{Name: "old"})
	c.apply(fsm.PutService{Spec: stuckWeb(withSingleWriter)})

	if UnplacedRows(c.s, c.now)["web"].Reason == "" {
		t.Fatal("web does not wait for its predecessor")
	}
	c.wantStuck("web", "")
}

func TestStuckRolloutSaysWhy(t *testing.T) {
	for want, begin := range map[string]func(*lifecycleCluster){
		"no node has disk=sdd": func(c *lifecycleCluster) { c.deploy(stuckWeb(withMissingLabel)) },
		"no node can pull the image": func(c *lifecycleCluster) { // without a container that could fail the revision
			c.deployWithPulls(stuckWeb(withBefore), fsm.HaveImage{Failed: true, Reason: "not found"})
			c.advance(time.Minute)
		},
		"is down and has the data": func(c *lifecycleCluster) {
			c.deploy(stuckWeb(withSingleWriter))
			c.setNode(c.s.Rows("web")[0].Node, fsm.NodeDead)
			c.deploy(stuckWeb(func(s *appspec.Spec) { withSingleWriter(s); nextImage(s) }))
		},
		"no such mount": func(c *lifecycleCluster) {
			c.deploy(stuckWeb(noEdit))
			report := observationOf(c.s.Rows("web")[0], fsm.Stopped)
			report.Reason, report.Code = "no such mount", fsm.CauseCannotRun
			c.apply(report)
		},
		"it waits for db: no node has disk=sdd": func(c *lifecycleCluster) {
			db := appspec.Spec{Name: "db", Image: "db:1", Private: true}
			withMissingLabel(&db)
			c.deploy(db, dependent("app:1", "db", appspec.ConditionHealthy), stuckWeb(func(s *appspec.Spec) {
				s.DependsOn = map[string]string{"app": appspec.ConditionStarted}
			}))
		},
		"it waits for db: db/1 keeps crashing": func(c *lifecycleCluster) {
			c.deploy(appspec.Spec{Name: "db", Image: "db:1", Private: true})
			c.advance(time.Minute)
			c.unhealthy["db"] = true
			for range 2 * time.Minute / time.Second {
				c.advance(time.Second)
				c.apply(observationOf(c.s.Rows("db")[0], fsm.Stopped))
			}
			c.apply(fsm.PutService{Spec: stuckWeb(func(s *appspec.Spec) {
				s.DependsOn = map[string]string{"db": appspec.ConditionHealthy}
			})})
		},
	} {
		t.Run(want, func(t *testing.T) {
			c := newStuckCluster(t)
			begin(c)
			c.wantStuck("web", want)
		})
	}
}
