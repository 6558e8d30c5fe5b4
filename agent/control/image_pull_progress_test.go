package control

import (
	"slices"
	"strings"
	"testing"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

func putWithDigest(key string) fsm.PutService {
	s := testSpec(1)
	s.Image = "acts:2"
	return fsm.PutService{Spec: s, Digest: key}
}

func healthyOfBuild(v *fsm.State, build uint64) (n int) {
	for _, r := range v.Rows("acts") {
		if r.Status && r.Build == build {
			n++
		}
	}
	return n
}

// No running container is replaced until every node has the new image or has failed to pull it.
// Nodes that have failed get no containers of it.
func TestRolloutWaitsForImagePull(t *testing.T) {
	withThreeNodes(t, 3, func(c *fakeCluster, _ *Control) {
		c.mustPropose(putWithDigest("sha256:d2"))
		old := func(v *fsm.State) bool { return healthyOfBuild(v, 1) == 3 && len(v.Containers) == 3 }
		c.holdsFor(time.Minute, "no node has the image", old)
		c.mustPropose(fsm.HaveImage{Node: "a", Key: "sha256:d2", Has: true})
		c.mustPropose(fsm.HaveImage{Node: "b", Key: "sha256:d2", Reason: "pulling acts:2, 1MB of 2MB"})
		c.mustPropose(fsm.HaveImage{Node: "c", Key: "sha256:d2", Failed: true, Reason: "no space left"})
		c.holdsFor(time.Minute, "b does not have it yet", old)
		if p := Upcoming(c.View(), nowMillis(), nil); !slices.ContainsFunc(p, func(p Pending) bool { return strings.Contains(p.Reason, "b: pulling acts:2, 1MB of 2MB") }) {
			t.Errorf("upcoming: %+v", p)
		}
		c.mustPropose(fsm.HaveImage{Node: "b", Key: "sha256:d2", Has: true})
		c.waitUntil(3*time.Minute, "rolled out", func(v *fsm.State) bool { return healthyOfBuild(v, 2) == 3 && len(v.Containers) == 3 })
		for _, r := range c.View().Rows("acts") {
			if r.Node == "c" {
				t.Errorf("acts/%d is on c, which does not have its image", r.Number)
			}
		}
	})
}

// A node that has a container's data must get the image, and is not skipped.
func TestRolloutWaitsForImageOnNodeWithData(t *testing.T) {
	withThreeNodes(t, 3, func(c *fakeCluster, _ *Control) {
		first := putWithDigest("sha256:d1")
		first.Spec.Volumes = []appspec.Volume{{Name: "data", Target: "/data"}}
		c.mustPropose(first)
		for _, id := range []string{"a", "b", "c"} {
			c.mustPropose(fsm.HaveImage{Node: id, Key: "sha256:d1", Has: true})
		}
		c.waitUntil(3*time.Minute, "all have a volume", func(v *fsm.State) bool { return healthyOfBuild(v, 2) == 3 && len(v.Containers) == 3 })
		next := first
		next.Digest = "sha256:d2"
		c.mustPropose(next)
		c.mustPropose(fsm.HaveImage{Node: "a", Key: "sha256:d2", Has: true})
		c.mustPropose(fsm.HaveImage{Node: "b", Key: "sha256:d2", Has: true})
		c.mustPropose(fsm.HaveImage{Node: "c", Key: "sha256:d2", Failed: true, Reason: "no space left"})
		c.holdsFor(time.Minute, "c has data and no image", func(v *fsm.State) bool { return healthyOfBuild(v, 2) == 3 })
		c.mustPropose(fsm.HaveImage{Node: "c", Key: "sha256:d2", Has: true})
		c.waitUntil(3*time.Minute, "rolled out", func(v *fsm.State) bool { return healthyOfBuild(v, 3) == 3 })
	})
}

// The rollback happens without touching any container.
func TestFailedPullOnAllNodesRollsBack(t *testing.T) {
	withThreeNodes(t, 3, func(c *fakeCluster, _ *Control) {
		c.waitUntil(time.Minute, "the first is good", func(v *fsm.State) bool { sv, _ := v.Service("acts"); return sv.Newest().Outcome == fsm.Good })
		c.mustPropose(putWithDigest("sha256:d2"))
		for _, id := range []string{"a", "b", "c"} {
			c.mustPropose(fsm.HaveImage{Node: id, Key: "sha256:d2", Failed: true, Reason: "registry says 401"})
		}
		c.waitUntil(time.Minute, "back", func(v *fsm.State) bool { sv, _ := v.Service("acts"); return sv.Newest().From == 1 })
		sv, _ := c.View().Service("acts")
		if failed := sv.Revisions[1]; failed.Outcome != fsm.Failed || !strings.Contains(failed.Reason, "registry says 401") {
			t.Errorf("revision = %+v, want it failed with the pull error", failed)
		}
		for _, r := range c.View().Rows("acts") {
			if r.Generation != 1 || !r.Status {
				t.Errorf("acts/%d was touched: %+v", r.Number, r)
			}
		}
	})
}

// A new service waits for the first node to get its image, not for the slowest.
func TestNewServiceWaitsForItsImage(t *testing.T) {
	withThreeNodes(t, 1, func(c *fakeCluster, _ *Control) {
		put := putWithDigest("sha256:d2")
		put.Spec.Name, put.Spec.Routes = "shop", []string{"/shop"}
		c.mustPropose(put)
		rows := func(v *fsm.State) int { return len(v.Rows("shop")) }
		c.holdsFor(time.Minute, "no node has the image", func(v *fsm.State) bool { return rows(v) == 0 })
		if p := Upcoming(c.View(), nowMillis(), nil); len(p) != 1 || p[0].What != "start shop" {
			t.Errorf("upcoming: %+v", p)
		}
		c.mustPropose(fsm.HaveImage{Node: "b", Key: "sha256:d2", Has: true})
		c.waitUntil(2*time.Second, "placed", func(v *fsm.State) bool { return rows(v) == 1 && v.Rows("shop")[0].Node == "b" })
	})
}
