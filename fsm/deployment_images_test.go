package fsm

import (
	"testing"

	"orch/fsm/appspec"
)

func shopWithApp(t *testing.T, level int) *shopCluster {
	c := newShop(t, shopService("app", 1))
	c.do(SetLevel{Level: level, Seen: c.Applied})
	return c
}

func TestOtherImageIsRecordedOnceItStarts(t *testing.T) {
	for _, level := range []int{IntegrityLevel, ResilienceLevel} {
		c := shopWithApp(t, level)
		c.apply(DeploymentRequest{}, shopService("app", 2))
		if !c.BringsOtherImage(c.service("app")) || c.latest().OtherImage {
			t.Fatalf("level %d: deployment = %+v, want an image that has yet to start", level, c.latest())
		}

		c.startContainer("app")
		if d := c.latest(); d.OtherImage != (level == ResilienceLevel) || d.NewImage {
			t.Errorf("level %d: deployment = %+v, want only OtherImage, from level 21", level, d)
		}
	}
}

func TestWhatBringsAnotherImage(t *testing.T) {
	c := shopWithApp(t, ResilienceLevel)
	check := func(what, service string, want bool) {
		t.Helper()
		if got := c.BringsOtherImage(c.service(service)); got != want {
			t.Errorf("%s: BringsOtherImage = %t, want %t", what, got, want)
		}
	}

	spec := shopService("app", 1)
	spec.Env = map[string]string{"DEBUG": "1"}
	c.apply(DeploymentRequest{}, spec, shopService("worker", 1))
	check("a variable", "app", false)
	check("an added service", "worker", true)

	c.deploy(DeploymentRequest{}, shopService("app", 2))
	c.do(c.rollBackTo(1))
	check("a rollback", "app", false)

	c.apply(DeploymentRequest{}, shopService("app", 2))
	check("the image that an unfinished rollback has left", "app", true)
}

func TestWayBackKnowsOfAnImageBeforeItsCheckpoint(t *testing.T) {
	c := shopWithApp(t, ResilienceLevel)
	spec := shopService("app", 2)
	c.deploy(DeploymentRequest{NoCheckpoint: true}, spec)
	spec.Env = map[string]string{"DEBUG": "1"}
	c.deploy(DeploymentRequest{}, spec)
	c.deploy(c.checkpoint("db"), shopService("app", 3))

	for _, d := range c.history().Deployments[:3] {
		if w := c.WayBack("shop", d, c.Stamp); w.DataErr != nil || w.AfterNewImage != (d.Number == 1) {
			t.Errorf("way back to %d = %+v, want data, which are late only for deployment 1", d.Number, w)
		}
	}
}

func TestNewImagesDoNotPushOutRarerCheckpoints(t *testing.T) {
	for level, want := range map[int]CheckpointStatus{IntegrityLevel: CheckpointExpired, ResilienceLevel: CheckpointStored} {
		c := shopWithApp(t, level)
		deploy := func(spec appspec.Spec) uint64 {
			request := c.checkpoint("db")
			c.deploy(request, spec)
			return request.Checkpoint
		}

		olderMigration := deploy(shopWeb(2))
		migration := deploy(shopWeb(3))
		database := deploy(shopStore("db", 2))
		for i := range maxDeployments + 1 {
			deploy(shopService("app", 2+i))
		}

		if c.status(migration) != want || c.status(database) != want {
			t.Errorf("level %d: the checkpoints are %s and %s, want %s", level, c.status(migration), c.status(database), want)
		}
		if n := len(c.history().Checkpoints); n != maxCheckpoints || c.status(olderMigration) != CheckpointExpired {
			t.Errorf("level %d: %d checkpoints, want %d without the older migration's", level, n, maxCheckpoints)
		}
	}
}
