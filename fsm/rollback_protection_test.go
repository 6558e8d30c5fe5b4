package fsm

import (
	"maps"
	"testing"

	"orch/fsm/appspec"
)

var sitePassword = map[string]string{"bob": "sealed:01"}

func shopSite(version int, basicAuth map[string]string) appspec.Spec {
	spec := shopService("site", version)
	spec.Private, spec.BasicAuth = false, basicAuth
	return spec.WithDefaults()
}

// shopWithSite returns a shop whose deployment 1 has an open site.
func shopWithSite(t *testing.T, level int) *shopCluster {
	c := newShop(t, shopSite(1, nil))
	c.do(SetLevel{Level: level, Seen: c.Applied})
	return c
}

func TestEveryRollbackKeepsThePassword(t *testing.T) {
	for name, rollBack := range map[string]func(*shopCluster){
		"of a service": func(c *shopCluster) { c.do(RollBack{Service: "site", Left: 2, To: 1}) },
		"of a project": func(c *shopCluster) { c.do(c.rollBackTo(1)) },
		"with data":    func(c *shopCluster) { c.do(c.withDataTo(1)); c.settle() },
		"automatic":    func(c *shopCluster) { c.fail("site") },
		"after a failed variable": func(c *shopCluster) {
			c.do(c.setEnv("bad", "site"))
			c.fail("site")
		},
		"atomic": func(c *shopCluster) {
			atomic := c.rollBackTo(1)
			atomic.Atomic = true
			c.do(atomic)
		},
	} {
		for level, want := range map[int]map[string]string{SafeDefaultsLevel - 1: nil, SafeDefaultsLevel: sitePassword} {
			c := shopWithSite(t, level)
			c.apply(c.checkpoint("db"), shopSite(2, sitePassword))
			rollBack(c)

			if got := c.service("site").Spec; got.Image != "site:1" || !maps.Equal(got.BasicAuth, want) {
				t.Errorf("%s, level %d: image = %s, basic_auth = %v, want site:1 and %v",
					name, level, got.Image, got.BasicAuth, want)
			}
		}
	}
}

func TestRollbackLooksPastAChangeOfProtections(t *testing.T) {
	c := shopWithSite(t, SafeDefaultsLevel)
	c.deploy(DeploymentRequest{}, shopSite(2, nil))
	c.deploy(DeploymentRequest{}, shopSite(2, sitePassword))

	c.wantNoChange(c.rollBackTo(2))
	if d, err := c.DefaultRollback("shop"); err != nil || d.Number != 1 {
		t.Errorf("default deployment = %d, %v, want 1", d.Number, err)
	}
	if r, _ := c.RollbackTarget(c.service("site")); r.Number != 1 || r.Spec.BasicAuth != nil {
		t.Errorf("default revision = %+v, want number 1 as it is stored", r)
	}

	c.do(c.rollBackTo(1))
	c.rollOut()
	c.wantNoChange(c.rollBackTo(1))
}

func TestRollbackOfAnOlderClusterUndoesAChangeOfProtections(t *testing.T) {
	c := shopWithSite(t, SafeDefaultsLevel-1)
	c.deploy(DeploymentRequest{}, shopSite(2, nil))
	c.deploy(DeploymentRequest{}, shopSite(2, sitePassword))

	if r, _ := c.RollbackTarget(c.service("site")); r.Number != 2 {
		t.Errorf("default revision = %d, want 2", r.Number)
	}
}

func TestRollbackReturnsARemovedPassword(t *testing.T) {
	c := shopWithSite(t, SafeDefaultsLevel)
	c.deploy(DeploymentRequest{}, shopSite(1, sitePassword))
	c.deploy(DeploymentRequest{}, shopSite(1, nil))

	if r, _ := c.RollbackTarget(c.service("site")); r.Number != 2 {
		t.Errorf("default revision = %d, want 2", r.Number)
	}
	c.do(c.rollBackTo(2))
	if got := c.service("site").Spec.BasicAuth; !maps.Equal(got, sitePassword) {
		t.Errorf("basic_auth = %v, want %v", got, sitePassword)
	}
}

func safeDefaultsMarkSamples() map[string]Command {
	spec := appspec.Spec{Name: "web", Image: "shop"}
	withMounts := appspec.SpecMarks{Compose: true, SafeDefaults: true, UnsavedMounts: ".:/app\n"}

	return map[string]Command{
		"05-put-service-level-23-safe-defaults":  PutService{Spec: spec, Marks: appspec.SpecMarks{SafeDefaults: true}},
		"05-put-service-level-23-unsaved-mounts": PutService{Spec: spec, Marks: withMounts},
	}
}

func safeDefaultsMarkSnapshot() *State {
	s := maxInFlightSnapshot()
	s.Level = SafeDefaultsLevel
	s.Services[0].Revisions[0].Marks.SafeDefaults = true
	s.Services[0].Revisions[0].Marks.UnsavedMounts = ".:/app\n"
	return s
}

func TestMarksInTheSourceOfASpecNeedNoLevel(t *testing.T) {
	spec := appspec.Spec{Name: "web", Source: appspec.SpecSource{Marks: appspec.SpecMarks{SafeDefaults: true}}}
	if level, key := RequiredLevel(PutService{Spec: spec}); level > 1 {
		t.Errorf("level = %d because of %s, want none for what is never stored", level, key)
	}
}

func TestSafeDefaultsMarkMakesNoRevisionAndLasts(t *testing.T) {
	c := newShop(t).atNewestLevel()
	first, second := shopService("app", 1), shopService("app", 2)
	mark := appspec.SpecMarks{SafeDefaults: true}
	both := appspec.SpecMarks{Compose: true, SafeDefaults: true}
	c.do(PutService{Spec: first, Marks: appspec.SpecMarks{Compose: true}})
	deployments := c.latest().Number

	c.do(PutService{Spec: first, Marks: mark})
	if r := c.service("app").Newest(); r.Number != 1 || r.Marks != both || c.latest().Number != deployments {
		t.Fatalf("revision = %+v in deployment %d, want only the mark to be added", r, c.latest().Number)
	}
	c.wantNoChange(PutService{Spec: first, Marks: mark})

	for _, step := range []struct {
		command Command
		want    appspec.SpecMarks
	}{
		{PutService{Spec: first, Restart: "forced", Marks: mark}, both},
		{PutService{Spec: second}, mark},
		{RollBack{Service: "app", Left: 3, To: 1}, both},
	} {
		c.do(step.command)
		if got := c.service("app").Newest().Marks; got != step.want {
			t.Errorf("after %+v: marks = %+v, want %+v", step.command, got, step.want)
		}
	}
}
