package control

import (
	"slices"
	"strings"
	"testing"
	"time"

	"orch/fsm"
)

func ofImage(key string) fsm.PutService {
	s := spec(1)
	s.Image = "acts:2"
	return fsm.PutService{Spec: s, Digest: key}
}

func healthyOf(v *fsm.State, build uint64) (n int) {
	for _, r := range v.Rows("acts") {
		if r.Status && r.Build == build {
			n++
		}
	}
	return n
}

// TestImageComesFirst: nothing that runs is replaced before every node has the new image,
// but for those that can not get it, which get no container of it.
func TestImageComesFirst(t *testing.T) {
	three(t, 3, func(c *cluster, _ *Control) {
		c.must(ofImage("sha256:d2"))
		old := func(v *fsm.State) bool { return healthyOf(v, 1) == 3 && len(v.Containers) == 3 }
		c.always(time.Minute, "no node has the image", old)
		c.must(fsm.HaveImage{Node: "a", Key: "sha256:d2", Has: true})
		c.must(fsm.HaveImage{Node: "b", Key: "sha256:d2", Reason: "pulling acts:2, 1MB of 2MB"})
		c.must(fsm.HaveImage{Node: "c", Key: "sha256:d2", Failed: true, Reason: "no room"})
		c.always(time.Minute, "b does not have it yet", old)
		if p := Upcoming(c.View(), stamp(), nil); !slices.ContainsFunc(p, func(p Pending) bool { return strings.Contains(p.Reason, "b: pulling acts:2, 1MB of 2MB") }) {
			t.Errorf("upcoming: %+v", p)
		}
		c.must(fsm.HaveImage{Node: "b", Key: "sha256:d2", Has: true})
		c.within(3*time.Minute, "rolled out", func(v *fsm.State) bool { return healthyOf(v, 2) == 3 && len(v.Containers) == 3 })
		for _, r := range c.View().Rows("acts") {
			if r.Node == "c" {
				t.Errorf("acts/%d is on c, which does not have its image", r.Number)
			}
		}
	})
}

// TestDataWaitForTheirImage: where a node has the data of a container it has to get the image,
// and is not passed over.
func TestDataWaitForTheirImage(t *testing.T) {
	three(t, 3, func(c *cluster, _ *Control) {
		first := ofImage("sha256:d1")
		first.Spec.Volumes = []fsm.Volume{{Name: "data", Target: "/data"}}
		c.must(first)
		for _, id := range []string{"a", "b", "c"} {
			c.must(fsm.HaveImage{Node: id, Key: "sha256:d1", Has: true})
		}
		c.within(3*time.Minute, "all have a volume", func(v *fsm.State) bool { return healthyOf(v, 2) == 3 && len(v.Containers) == 3 })
		next := first
		next.Digest = "sha256:d2"
		c.must(next)
		c.must(fsm.HaveImage{Node: "a", Key: "sha256:d2", Has: true})
		c.must(fsm.HaveImage{Node: "b", Key: "sha256:d2", Has: true})
		c.must(fsm.HaveImage{Node: "c", Key: "sha256:d2", Failed: true, Reason: "no room"})
		c.always(time.Minute, "c has data and no image", func(v *fsm.State) bool { return healthyOf(v, 2) == 3 })
		c.must(fsm.HaveImage{Node: "c", Key: "sha256:d2", Has: true})
		c.within(3*time.Minute, "rolled out", func(v *fsm.State) bool { return healthyOf(v, 3) == 3 })
	})
}

// TestImageThatNobodyGets takes the service back, and nothing was touched.
func TestImageThatNobodyGets(t *testing.T) {
	three(t, 3, func(c *cluster, _ *Control) {
		c.within(time.Minute, "the first is good", func(v *fsm.State) bool { sv, _ := v.Service("acts"); return sv.Newest().Outcome == fsm.Good })
		c.must(ofImage("sha256:d2"))
		for _, id := range []string{"a", "b", "c"} {
			c.must(fsm.HaveImage{Node: id, Key: "sha256:d2", Failed: true, Reason: "registry says 401"})
		}
		c.within(time.Minute, "back", func(v *fsm.State) bool { sv, _ := v.Service("acts"); return sv.Newest().From == 1 })
		sv, _ := c.View().Service("acts")
		if failed := sv.Revisions[1]; failed.Outcome != fsm.Failed || !strings.Contains(failed.Reason, "registry says 401") {
			t.Errorf("%+v", failed)
		}
		for _, r := range c.View().Rows("acts") {
			if r.Generation != 1 || !r.Status {
				t.Errorf("acts/%d was touched: %+v", r.Number, r)
			}
		}
	})
}

// TestNewServiceWaitsForItsImage, but not for the slowest node.
func TestNewServiceWaitsForItsImage(t *testing.T) {
	three(t, 1, func(c *cluster, _ *Control) {
		put := ofImage("sha256:d2")
		put.Spec.Name, put.Spec.Routes = "shop", []string{"/shop"}
		c.must(put)
		rows := func(v *fsm.State) int { return len(v.Rows("shop")) }
		c.always(time.Minute, "no node has the image", func(v *fsm.State) bool { return rows(v) == 0 })
		if p := Upcoming(c.View(), stamp(), nil); len(p) != 1 || p[0].What != "start shop" {
			t.Errorf("upcoming: %+v", p)
		}
		c.must(fsm.HaveImage{Node: "b", Key: "sha256:d2", Has: true})
		c.within(2*time.Second, "placed", func(v *fsm.State) bool { return rows(v) == 1 && v.Rows("shop")[0].Node == "b" })
	})
}
