package control

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"orch/fsm"
)

// specWithImage is the spec of the service under test with another image.
func specWithImage(image string, change ...func(*fsm.Spec)) fsm.Spec {
	s := testSpec(1)
	s.Image = image
	for _, f := range change {
		f(&s)
	}
	return s
}

// withDeployedService runs three nodes with n healthy rows. Containers of broken answer 500; those
// for which fails has a reason do not start.
func withDeployedService(t *testing.T, n int, fails func(fsm.Container) (string, bool), test func(c *fakeCluster, stop func()), broken ...string) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t, "a", "b", "c")
		var owners []*fakeWorker
		for _, id := range []string{"a", "b", "c"} {
			owners = append(owners, &fakeWorker{c: c, node: id, startDelay: 50 * time.Millisecond, broken: broken, fails: fails})
		}
		defer c.startWorkers(owners...)()
		_, stop := c.startLeader("a")
		defer stop()
		c.mustPropose(fsm.PutService{Spec: testSpec(1)})
		c.mustPropose(fsm.ScaleByHand{Service: "acts", Count: n})
		c.waitUntil(2*time.Second, "all containers healthy", healthyRows(n))
		c.waitUntil(3*time.Second, "revision 1 is good", revisionIs(1, fsm.Good))
		test(c, stop)
	})
}

func revisionIs(revision uint64, want fsm.Outcome) func(*fsm.State) bool {
	return func(v *fsm.State) bool {
		sv, _ := v.Service("acts")
		for _, r := range sv.Revisions {
			if r.Number == revision {
				return r.Outcome == want
			}
		}
		return false
	}
}

// withRowBounds wraps ok: on the way there are always at least n in rotation, and at most most
// rows.
func withRowBounds(t *testing.T, n, maxRows int, ok func(*fsm.State) bool) func(*fsm.State) bool {
	return func(v *fsm.State) bool {
		if got := len(v.Rotation("acts")); got < n {
			t.Fatalf("%d in rotation, never fewer than %d are enough", got, n)
		}
		if got := len(v.Rows("acts")); got > maxRows {
			t.Fatalf("%d rows, at most %d are needed", got, maxRows)
		}
		return ok(v)
	}
}

// allRunning: rows 1 to n, in their ports, of that image and healthy, and no others.
func allRunning(n int, image string) func(*fsm.State) bool {
	return func(v *fsm.State) bool {
		for i, r := range v.Rows("acts") {
			if r.Number != i+1 || r.Port != 8000+i || r.Image != image || !r.Status || r.Desired != fsm.Running {
				return false
			}
		}
		return len(v.Rows("acts")) == n
	}
}

func TestRollingUpdateKeepsCapacity(t *testing.T) {
	for parallel := 1; parallel <= 3; parallel++ {
		t.Run(fmt.Sprint(parallel), func(t *testing.T) {
			withDeployedService(t, 5, nil, func(c *fakeCluster, _ func()) {
				c.mustPropose(fsm.PutService{Spec: specWithImage("acts:2", func(s *fsm.Spec) { s.Rollout.Parallel = parallel }), Base: 1})
				c.waitUntil(10*time.Second, "all are of the new image", withRowBounds(t, 5, 5+parallel, allRunning(5, "acts:2")))
				c.waitUntil(3*time.Second, "the revision is good", revisionIs(2, fsm.Good))
				for n, g := range c.generations() {
					if g != 2 {
						t.Errorf("acts/%d is at generation %d", n, g)
					}
				}
				c.holdsFor(time.Minute, "and stay", allRunning(5, "acts:2"))
			})
		})
	}
}

// TestRouteChangeReplacesNoContainer replaces none.
func TestRouteChangeReplacesNoContainer(t *testing.T) {
	withDeployedService(t, 3, nil, func(c *fakeCluster, _ func()) {
		c.mustPropose(fsm.PutService{Spec: specWithImage("acts:1", func(s *fsm.Spec) { s.Routes = []string{"/x"} })})
		c.waitUntil(time.Second, "good at once", revisionIs(2, fsm.Good))
		c.holdsFor(time.Minute, "as they were", func(v *fsm.State) bool {
			return allRunning(3, "acts:1")(v) && c.sameGenerations(map[int]uint64{1: 1, 2: 1, 3: 1})(v)
		})
	})
}

// TestRolloutSurvivesLeaderChange at each of its steps.
func TestRolloutSurvivesLeaderChange(t *testing.T) {
	for steps := 1; steps <= 12; steps++ {
		t.Run(fmt.Sprint(steps), func(t *testing.T) {
			withDeployedService(t, 3, nil, func(c *fakeCluster, stop func()) {
				before := len(c.commands())
				c.mustPropose(fsm.PutService{Spec: specWithImage("acts:2")})
				c.waitUntil(10*time.Second, "in the middle", withRowBounds(t, 3, 4, func(*fsm.State) bool { return len(c.commands()) >= before+1+steps }))
				stop()
				_, stop = c.startLeader("b")
				defer stop()
				c.waitUntil(10*time.Second, "the other leader ends it", withRowBounds(t, 3, 4, allRunning(3, "acts:2")))
				c.waitUntil(3*time.Second, "the revision is good", revisionIs(2, fsm.Good))
			})
		})
	}
}

// TestBadRevisionIsRolledBack by itself, with the reason, and no container of the version
// before is touched.
func TestBadRevisionIsRolledBack(t *testing.T) {
	noImage := func(row fsm.Container) (string, bool) {
		if row.Image == "absent" {
			return "image absent does not exist on " + row.Node, false
		}
		return "", false
	}
	for _, image := range []string{"broken", "absent"} {
		t.Run(image, func(t *testing.T) {
			withDeployedService(t, 3, noImage, func(c *fakeCluster, stop func()) {
				c.mustPropose(fsm.PutService{Spec: specWithImage(image)})
				c.waitUntil(2*time.Second, "the stand-in is there", func(v *fsm.State) bool { return len(v.Rows("acts")) == 4 })
				p := Upcoming(c.View(), nowMillis(), nil)
				if pending := fmt.Sprint(p); !strings.Contains(pending, "roll acts back from revision 2 to 1") || !strings.Contains(pending, "unless acts/4 is healthy") {
					t.Errorf("pending: %s", pending)
				}
				stop() // the deadline is the table's, not the leader's
				_, stop = c.startLeader("b")
				defer stop()
				took := c.waitUntil(40*time.Second, "given up", withRowBounds(t, 3, 4, revisionIs(2, fsm.Failed)))
				if took < 25*time.Second {
					t.Errorf("given up after %s", took)
				}
				sv, _ := c.View().Service("acts")
				if left := sv.Revisions[1]; !strings.Contains(left.Reason, "acts/4 on ") || !strings.Contains(left.Reason, "was not healthy within 30s: ") {
					t.Errorf("reason %q", left.Reason)
				}
				if now := sv.Newest(); now.From != 1 || now.Build != 1 || now.By != "orchd" || sv.Spec.Image != "acts:1" {
					t.Errorf("back as %+v", now)
				}
				c.waitUntil(5*time.Second, "back", withRowBounds(t, 3, 4, allRunning(3, "acts:1")))
				c.waitUntil(3*time.Second, "which is good", revisionIs(3, fsm.Good))
				c.holdsFor(time.Minute, "as they were", c.sameGenerations(map[int]uint64{1: 1, 2: 1, 3: 1}))
			}, "broken")
		})
	}
}

// TestBadRevisionIsRolledBackAfterUnrelatedChange goes back too: a change that concerns no container does
// not make it better.
func TestBadRevisionIsRolledBackAfterUnrelatedChange(t *testing.T) {
	withDeployedService(t, 3, nil, func(c *fakeCluster, _ func()) {
		c.mustPropose(fsm.PutService{Spec: specWithImage("broken")})
		c.waitUntil(2*time.Second, "the stand-in is there", func(v *fsm.State) bool { return len(v.Rows("acts")) == 4 })
		c.mustPropose(fsm.PutService{Spec: specWithImage("broken", func(s *fsm.Spec) { s.Scale.Max = 20 })})
		c.waitUntil(40*time.Second, "given up", withRowBounds(t, 3, 4, revisionIs(3, fsm.Failed)))
		c.waitUntil(5*time.Second, "back", withRowBounds(t, 3, 4, allRunning(3, "acts:1")))
	}, "broken")
}

// TestManuallyChosenBadRevisionIsNotRolledBack stays until somebody chooses another.
func TestManuallyChosenBadRevisionIsNotRolledBack(t *testing.T) {
	withDeployedService(t, 3, nil, func(c *fakeCluster, _ func()) {
		c.mustPropose(fsm.PutService{Spec: specWithImage("broken")})
		c.waitUntil(40*time.Second, "given up", revisionIs(3, fsm.Good))
		c.mustPropose(fsm.RollBack{Service: "acts", Left: 3, To: 2})
		c.waitUntil(40*time.Second, "failed again", withRowBounds(t, 3, 5, revisionIs(4, fsm.Failed)))
		if p := fmt.Sprint(Upcoming(c.View(), nowMillis(), nil)); !strings.Contains(p, "it was chosen by hand") {
			t.Errorf("pending: %s", p)
		}
		c.holdsFor(time.Minute, "the old rows serve", withRowBounds(t, 3, 5, revisionIs(4, fsm.Failed)))
		c.mustPropose(fsm.RollBack{Service: "acts", Left: 4, To: 1})
		c.waitUntil(10*time.Second, "back", withRowBounds(t, 3, 5, allRunning(3, "acts:1")))
	}, "broken")
}

// TestCrashLoopingRevisionIsRolledBack: it was healthy, for a moment each time.
func TestCrashLoopingRevisionIsRolledBack(t *testing.T) {
	withDeployedService(t, 3, nil, func(c *fakeCluster, _ func()) {
		c.mustPropose(fsm.PutService{Spec: specWithImage("acts:2")})
		c.waitUntil(time.Minute, "given up", func(v *fsm.State) bool {
			for _, r := range v.Rows("acts") {
				if r.Image == "acts:2" && r.Status && time.Duration(nowMillis()-r.Since)*time.Millisecond > 20*time.Millisecond {
					_, _ = c.Propose(t.Context(), fsm.Observe{Node: r.Node, Service: "acts", Number: r.Number, Generation: r.Generation, Phase: fsm.Stopped, Reason: "exit code 3"})
				}
			}
			return revisionIs(2, fsm.Failed)(v)
		})
		c.waitUntil(time.Minute, "back", allRunning(3, "acts:1"))
	})
}

// TestUnsteadyRevisionReplacesNoContainer: one whose containers die a while after their first good answer
// takes no other's place, and the service goes back.
func TestUnsteadyRevisionReplacesNoContainer(t *testing.T) {
	const lives = 6 * time.Second
	withDeployedService(t, 3, nil, func(c *fakeCluster, _ func()) {
		c.mustPropose(fsm.PutService{Spec: specWithImage("acts:2", func(s *fsm.Spec) { s.Rollout.Steady = 0 })}) // the default
		c.waitUntil(2*time.Minute, "given up", withRowBounds(t, 3, 4, func(v *fsm.State) bool {
			for _, r := range v.Rows("acts") {
				if r.Image != "acts:2" {
					continue
				}
				if !r.StandIn {
					t.Fatalf("it has taken the place of acts/%d", r.Number)
				}
				if r.Status && time.Duration(nowMillis()-r.Since)*time.Millisecond > lives {
					_, _ = c.Propose(t.Context(), fsm.Observe{Node: r.Node, Service: "acts", Number: r.Number, Generation: r.Generation, Phase: fsm.Stopped, Reason: "exit code 3"})
				}
			}
			return revisionIs(2, fsm.Failed)(v)
		}))
		if sv, _ := c.View().Service("acts"); !strings.Contains(sv.Revisions[1].Reason, "keeps dying: exit code 3") {
			t.Errorf("why: %q", sv.Revisions[1].Reason)
		}
		c.waitUntil(time.Minute, "back", allRunning(3, "acts:1"))
	})
}

// TestRollbackToSupersededRevisionThatStillServes: a version that was replaced before it could be called good is
// still the one to go back to.
func TestRollbackToSupersededRevisionThatStillServes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t, "a", "b")
		defer c.startWorkers(&fakeWorker{c: c, node: "a", broken: []string{"broken"}}, &fakeWorker{c: c, node: "b", broken: []string{"broken"}})()
		_, stop := c.startLeader("a")
		defer stop()
		c.mustPropose(fsm.PutService{Spec: specWithImage("acts:1", func(s *fsm.Spec) { s.Rollout.Steady = 0 })})
		c.waitUntil(2*time.Second, "it serves", healthyRows(1))
		c.mustPropose(fsm.PutService{Spec: specWithImage("broken")})
		c.waitUntil(time.Minute, "given up", withRowBounds(t, 1, 2, revisionIs(2, fsm.Failed)))
		c.waitUntil(time.Minute, "back", allRunning(1, "acts:1"))
	})
}

// TestBadFirstRevisionIsReplacedByNext: there is nothing to go back to, and the next one mends it,
// though nothing is healthy.
func TestBadFirstRevisionIsReplacedByNext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t, "a")
		defer c.startWorkers(&fakeWorker{c: c, node: "a", startDelay: 50 * time.Millisecond, broken: []string{"broken"}})()
		_, stop := c.startLeader("a")
		defer stop()
		c.mustPropose(fsm.PutService{Spec: specWithImage("broken", func(s *fsm.Spec) { s.Scale.Min = 2 })})
		c.waitUntil(time.Minute, "failed", revisionIs(1, fsm.Failed))
		c.mustPropose(fsm.PutService{Spec: specWithImage("acts:2", func(s *fsm.Spec) { s.Scale.Min = 2 })})
		took := c.waitUntil(10*time.Second, "mended", allRunning(2, "acts:2"))
		c.waitUntil(3*time.Second, "good", revisionIs(2, fsm.Good))
		t.Logf("mended after %s", took)
	})
}

// TestRolloutOnSingleNode needs no other: the stand-in has a port of its own.
func TestRolloutOnSingleNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t, "a")
		defer c.startDefaultWorkers("a")()
		_, stop := c.startLeader("a")
		defer stop()
		c.mustPropose(fsm.PutService{Spec: testSpec(2)})
		c.waitUntil(time.Second, "healthy", healthyRows(2))
		c.mustPropose(fsm.PutService{Spec: specWithImage("acts:2", func(s *fsm.Spec) { s.Scale.Min = 2 })})
		c.waitUntil(10*time.Second, "rolled out", withRowBounds(t, 2, 3, allRunning(2, "acts:2")))
	})
}

// TestNewRevisionSupersedesRollout: a third version in the middle of the second.
func TestNewRevisionSupersedesRollout(t *testing.T) {
	withDeployedService(t, 5, nil, func(c *fakeCluster, _ func()) {
		c.mustPropose(fsm.PutService{Spec: specWithImage("acts:2")})
		c.waitUntil(10*time.Second, "two are of it", withRowBounds(t, 5, 6, func(v *fsm.State) bool {
			n := 0
			for _, r := range v.Rotation("acts") {
				if r.Image == "acts:2" {
					n++
				}
			}
			return n == 3
		}))
		c.mustPropose(fsm.PutService{Spec: specWithImage("acts:3")})
		c.waitUntil(10*time.Second, "all are of the third", withRowBounds(t, 5, 7, allRunning(5, "acts:3")))
		if !revisionIs(2, fsm.Replaced)(c.View()) {
			t.Error("the second is not noted as replaced")
		}
	})
}

// TestScaleDuringRollout, up and down.
func TestScaleDuringRollout(t *testing.T) {
	for _, n := range []int{2, 8} {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			withDeployedService(t, 5, nil, func(c *fakeCluster, _ func()) {
				c.mustPropose(fsm.PutService{Spec: specWithImage("acts:2")})
				c.waitUntil(10*time.Second, "in the middle", withRowBounds(t, 5, 6, func(v *fsm.State) bool { r, _ := v.Container("acts", 2); return r.Image == "acts:2" }))
				c.mustPropose(fsm.ScaleByHand{Service: "acts", Count: n})
				c.waitUntil(10*time.Second, "there", withRowBounds(t, min(n, 5), max(n, 5)+1, allRunning(n, "acts:2")))
			})
		})
	}
}
