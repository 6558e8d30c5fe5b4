package control

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

// specWithImage returns the spec of the service under test with another image.
func specWithImage(image string, change ...func(*appspec.Spec)) appspec.Spec {
	s := testSpec(1)
	s.Image = image
	for _, f := range change {
		f(&s)
	}
	return s
}

// withDeployedService runs test on three nodes with n healthy rows. Containers of the broken images
// respond with 500, and those for which fails returns a reason do not start.
func withDeployedService(t *testing.T, n int, fails func(fsm.Container) (string, bool),
	test func(c *fakeCluster, stop func()), broken ...string) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t, "a", "b", "c")
		var runners []*fakeRunner
		for _, id := range []string{"a", "b", "c"} {
			runners = append(runners, &fakeRunner{c: c, node: id, startDelay: 50 * time.Millisecond, broken: broken, fails: fails})
		}
		defer c.startRunners(runners...)()
		_, stop := c.startLeader("a")
		defer stop()
		c.mustPropose(fsm.PutService{Spec: testSpec(1)})
		c.mustPropose(fsm.ManualScale{Service: "acts", Count: n})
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

// withRowBounds wraps ok with a check that at least n rows are in rotation and at most maxRows
// exist.
func withRowBounds(t *testing.T, n, maxRows int, ok func(*fsm.State) bool) func(*fsm.State) bool {
	return func(v *fsm.State) bool {
		if got := len(v.Rotation("acts")); got < n {
			t.Fatalf("%d rows in rotation, want at least %d", got, n)
		}
		if got := len(v.Rows("acts")); got > maxRows {
			t.Fatalf("%d rows, want at most %d", got, maxRows)
		}
		return ok(v)
	}
}

// allRunning checks that exactly rows 1 to n exist, on their original ports, healthy and running
// image.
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
				c.mustPropose(fsm.PutService{Spec: specWithImage("acts:2", func(s *appspec.Spec) { s.Rollout.Parallel = parallel }), Base: 1})
				c.waitUntil(10*time.Second, "all run the new image", withRowBounds(t, 5, 5+parallel, allRunning(5, "acts:2")))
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

func TestRouteChangeReplacesNoContainer(t *testing.T) {
	withDeployedService(t, 3, nil, func(c *fakeCluster, _ func()) {
		c.mustPropose(fsm.PutService{Spec: specWithImage("acts:1", func(s *appspec.Spec) {
			s.Routes = []string{"/x"}
		})})
		c.waitUntil(time.Second, "good at once", revisionIs(2, fsm.Good))
		c.holdsFor(time.Minute, "no container is replaced", func(v *fsm.State) bool {
			return allRunning(3, "acts:1")(v) && c.sameGenerations(map[int]uint64{1: 1, 2: 1, 3: 1})(v)
		})
	})
}

// The leader changes at each step of the rollout in turn.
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
				c.waitUntil(10*time.Second, "the new leader finishes the rollout", withRowBounds(t, 3, 4, allRunning(3, "acts:2")))
				c.waitUntil(3*time.Second, "the revision is good", revisionIs(2, fsm.Good))
			})
		})
	}
}

// The rollback is automatic, has a reason, and touches no container of the previous revision.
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
				if pending := fmt.Sprint(p); !strings.Contains(pending, "roll acts back from revision 2 to 1") ||
					!strings.Contains(pending, "unless acts/4 is healthy") {
					t.Errorf("pending: %s", pending)
				}
				stop() // the deadline is in the state, so it survives the leader
				_, stop = c.startLeader("b")
				defer stop()
				took := c.waitUntil(40*time.Second, "revision failed", withRowBounds(t, 3, 4, revisionIs(2, fsm.Failed)))
				if took < 25*time.Second {
					t.Errorf("rolled back after %s, want at least 25s", took)
				}
				sv, _ := c.View().Service("acts")
				if failed := sv.Revisions[1]; !strings.Contains(failed.Reason, "acts/4 on ") ||
					!strings.Contains(failed.Reason, "was not healthy within 30s: ") {
					t.Errorf("reason %q", failed.Reason)
				}
				if newest := sv.Newest(); newest.From != 1 || newest.Build != 1 || newest.By != "orchd" || sv.Spec.Image != "acts:1" {
					t.Errorf("newest revision = %+v, want a rollback to 1", newest)
				}
				c.waitUntil(5*time.Second, "back", withRowBounds(t, 3, 4, allRunning(3, "acts:1")))
				c.waitUntil(3*time.Second, "which is good", revisionIs(3, fsm.Good))
				c.holdsFor(time.Minute, "no container is replaced", c.sameGenerations(map[int]uint64{1: 1, 2: 1, 3: 1}))
			}, "broken")
		})
	}
}

// A change that affects no container does not make the revision good.
func TestBadRevisionIsRolledBackAfterUnrelatedChange(t *testing.T) {
	withDeployedService(t, 3, nil, func(c *fakeCluster, _ func()) {
		c.mustPropose(fsm.PutService{Spec: specWithImage("broken")})
		c.waitUntil(2*time.Second, "the stand-in is there", func(v *fsm.State) bool { return len(v.Rows("acts")) == 4 })
		c.mustPropose(fsm.PutService{Spec: specWithImage("broken", func(s *appspec.Spec) { s.Scale.Max = 20 })})
		c.waitUntil(40*time.Second, "revision failed", withRowBounds(t, 3, 4, revisionIs(3, fsm.Failed)))
		c.waitUntil(5*time.Second, "back", withRowBounds(t, 3, 4, allRunning(3, "acts:1")))
	}, "broken")
}

// A failed revision that a user rolled back to stays until the user chooses another.
func TestManuallyChosenBadRevisionIsNotRolledBack(t *testing.T) {
	withDeployedService(t, 3, nil, func(c *fakeCluster, _ func()) {
		c.mustPropose(fsm.PutService{Spec: specWithImage("broken")})
		c.waitUntil(40*time.Second, "the rollback is good", revisionIs(3, fsm.Good))
		c.mustPropose(fsm.RollBack{Service: "acts", Left: 3, To: 2})
		c.waitUntil(40*time.Second, "failed again", withRowBounds(t, 3, 5, revisionIs(4, fsm.Failed)))
		if p := fmt.Sprint(Upcoming(c.View(), nowMillis(), nil)); !strings.Contains(p, "chosen manually is not rolled back") {
			t.Errorf("pending: %s", p)
		}
		c.holdsFor(time.Minute, "the old rows serve", withRowBounds(t, 3, 5, revisionIs(4, fsm.Failed)))
		c.mustPropose(fsm.RollBack{Service: "acts", Left: 4, To: 1})
		c.waitUntil(10*time.Second, "back", withRowBounds(t, 3, 5, allRunning(3, "acts:1")))
	}, "broken")
}

// The revision's containers are healthy for a moment after each start.
func TestCrashLoopingRevisionIsRolledBack(t *testing.T) {
	withDeployedService(t, 3, nil, func(c *fakeCluster, _ func()) {
		c.mustPropose(fsm.PutService{Spec: specWithImage("acts:2")})
		c.waitUntil(time.Minute, "revision failed", func(v *fsm.State) bool {
			for _, r := range v.Rows("acts") {
				if r.Image == "acts:2" && r.Status && time.Duration(nowMillis()-r.Since)*time.Millisecond > 20*time.Millisecond {
					_, _ = c.Propose(t.Context(), fsm.Observe{Node: r.Node, Service: "acts", Number: r.Number,
						Generation: r.Generation, Phase: fsm.Stopped, Reason: "exit code 3"})
				}
			}
			return revisionIs(2, fsm.Failed)(v)
		})
		c.waitUntil(time.Minute, "back", allRunning(3, "acts:1"))
	})
}

// A revision whose containers crash some time after their first successful health check replaces no
// other container, and is rolled back.
func TestUnsteadyRevisionReplacesNoContainer(t *testing.T) {
	const lifetime = 6 * time.Second
	withDeployedService(t, 3, nil, func(c *fakeCluster, _ func()) {
		c.mustPropose(fsm.PutService{Spec: specWithImage("acts:2", func(s *appspec.Spec) { s.Rollout.Steady = 0 })}) // the default
		c.waitUntil(2*time.Minute, "revision failed", withRowBounds(t, 3, 4, func(v *fsm.State) bool {
			for _, r := range v.Rows("acts") {
				if r.Image != "acts:2" {
					continue
				}
				if !r.StandIn {
					t.Fatalf("the new revision has replaced acts/%d", r.Number)
				}
				if r.Status && time.Duration(nowMillis()-r.Since)*time.Millisecond > lifetime {
					_, _ = c.Propose(t.Context(), fsm.Observe{Node: r.Node, Service: "acts", Number: r.Number,
						Generation: r.Generation, Phase: fsm.Stopped, Reason: "exit code 3"})
				}
			}
			return revisionIs(2, fsm.Failed)(v)
		}))
		if sv, _ := c.View().Service("acts"); !strings.Contains(sv.Revisions[1].Reason, "keeps crashing: exit code 3") {
			t.Errorf("reason = %q, want the crash loop and its exit code", sv.Revisions[1].Reason)
		}
		c.waitUntil(time.Minute, "back", allRunning(3, "acts:1"))
	})
}

// A revision that was superseded before it could be marked good is still the rollback target.
func TestRollbackToSupersededRevisionThatStillServes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t, "a", "b")
		defer c.startRunners(&fakeRunner{c: c, node: "a", broken: []string{"broken"}},
			&fakeRunner{c: c, node: "b", broken: []string{"broken"}})()
		_, stop := c.startLeader("a")
		defer stop()
		c.mustPropose(fsm.PutService{Spec: specWithImage("acts:1", func(s *appspec.Spec) { s.Rollout.Steady = 0 })})
		c.waitUntil(2*time.Second, "it serves", healthyRows(1))
		c.mustPropose(fsm.PutService{Spec: specWithImage("broken")})
		c.waitUntil(time.Minute, "revision failed", withRowBounds(t, 1, 2, revisionIs(2, fsm.Failed)))
		c.waitUntil(time.Minute, "back", allRunning(1, "acts:1"))
	})
}

// There is nothing to roll back to. The next revision replaces it even though no container is
// healthy.
func TestBadFirstRevisionIsReplacedByNext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t, "a")
		defer c.startRunners(&fakeRunner{c: c, node: "a", startDelay: 50 * time.Millisecond, broken: []string{"broken"}})()
		_, stop := c.startLeader("a")
		defer stop()
		c.mustPropose(fsm.PutService{Spec: specWithImage("broken", func(s *appspec.Spec) { s.Scale.Min = 2 })})
		c.waitUntil(time.Minute, "failed", revisionIs(1, fsm.Failed))
		c.mustPropose(fsm.PutService{Spec: specWithImage("acts:2", func(s *appspec.Spec) { s.Scale.Min = 2 })})
		took := c.waitUntil(10*time.Second, "fixed", allRunning(2, "acts:2"))
		c.waitUntil(3*time.Second, "good", revisionIs(2, fsm.Good))
		t.Logf("fixed after %s", took)
	})
}

// One node is enough, because the stand-in has its own port.
func TestRolloutOnSingleNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t, "a")
		defer c.startDefaultRunners("a")()
		_, stop := c.startLeader("a")
		defer stop()
		c.mustPropose(fsm.PutService{Spec: testSpec(2)})
		c.waitUntil(time.Second, "healthy", healthyRows(2))
		c.mustPropose(fsm.PutService{Spec: specWithImage("acts:2", func(s *appspec.Spec) { s.Scale.Min = 2 })})
		c.waitUntil(10*time.Second, "rolled out", withRowBounds(t, 2, 3, allRunning(2, "acts:2")))
	})
}

// A third revision arrives during the rollout of the second.
func TestNewRevisionSupersedesRollout(t *testing.T) {
	withDeployedService(t, 5, nil, func(c *fakeCluster, _ func()) {
		c.mustPropose(fsm.PutService{Spec: specWithImage("acts:2")})
		c.waitUntil(10*time.Second, "two rows are updated", withRowBounds(t, 5, 6, func(v *fsm.State) bool {
			n := 0
			for _, r := range v.Rotation("acts") {
				if r.Image == "acts:2" {
					n++
				}
			}
			return n == 3
		}))
		c.mustPropose(fsm.PutService{Spec: specWithImage("acts:3")})
		c.waitUntil(10*time.Second, "all run the third revision", withRowBounds(t, 5, 7, allRunning(5, "acts:3")))
		if !revisionIs(2, fsm.Replaced)(c.View()) {
			t.Error("the second revision is not marked as replaced")
		}
	})
}

// The service is scaled up in one case and down in the other.
func TestScaleDuringRollout(t *testing.T) {
	for _, n := range []int{2, 8} {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			withDeployedService(t, 5, nil, func(c *fakeCluster, _ func()) {
				c.mustPropose(fsm.PutService{Spec: specWithImage("acts:2")})
				c.waitUntil(10*time.Second, "in the middle", withRowBounds(t, 5, 6, func(v *fsm.State) bool { r, _ := v.Container("acts", 2); return r.Image == "acts:2" }))
				c.mustPropose(fsm.ManualScale{Service: "acts", Count: n})
				c.waitUntil(10*time.Second, "scaled and updated", withRowBounds(t, min(n, 5), max(n, 5)+1, allRunning(n, "acts:2")))
			})
		})
	}
}

// updateEnd is an update of one container, which has just become healthy beside a steady stand-in.
type updateEnd struct {
	spec         appspec.Spec
	row, standIn fsm.Container
}

func newUpdateEnd(now int64) updateEnd {
	row := fsm.Container{Service: "web", Number: 1, Generation: 2, Node: "a", Port: 8000, Build: 2, Status: true,
		Proven: true, Desired: fsm.Running, Observed: fsm.Running, Began: now, Since: now}
	standIn := row
	standIn.Number, standIn.Port, standIn.StandIn, standIn.Began, standIn.Since = 2, 8001, true, now-11_000, now-11_000
	return updateEnd{appspec.Spec{Name: "web", Image: "web:2"}.WithDefaults(), row, standIn}
}

// plan reports whether the leader ends the update, and whether it drains the stand-in.
func (u updateEnd) plan(now int64) (ends, drains bool) {
	sv := fsm.Service{Name: "web", Spec: u.spec, Revisions: []fsm.Revision{
		{Number: 1, Build: 1, Spec: u.spec, Outcome: fsm.Good},
		{Number: 2, Build: 2, Spec: u.spec, Outcome: fsm.Rolling, At: u.standIn.Began}}}
	sv.Decision.Desired = 1
	v := &fsm.State{Level: fsm.NewestLevel, Nodes: []fsm.Node{{ID: "a", Status: fsm.NodeAlive}},
		Services: []fsm.Service{sv}, Containers: []fsm.Container{u.row, u.standIn}}
	for _, a := range planRolloutAndRows(v, now) {
		switch c := a.Command.(type) {
		case fsm.EndRollout:
			ends = c.Outcome == fsm.Good
		case fsm.Drain:
			drains = c.Row.Number == u.standIn.Number
		}
	}
	return ends, drains
}

func TestSecondWaitOfUpdate(t *testing.T) {
	const now = modelStart
	probe := &appspec.Probe{Path: "/"}
	for _, tt := range []struct {
		name   string
		change func(*updateEnd)
		waits  bool
	}{
		{"HTTP check", func(*updateEnd) {}, false},
		{"port check", func(u *updateEnd) { u.spec.Health.Type = appspec.HealthTCP }, false},
		{"health command", func(u *updateEnd) { u.spec.Health.Command = []string{"true"} }, false},
		{"image's check with a fallback", func(u *updateEnd) {
			u.spec.Health.Type, u.spec.Health.Fallback = appspec.HealthImage, appspec.HealthTCP
		}, false},
		{"ready", func(u *updateEnd) { u.spec.Ready, u.row.Ready = probe, true }, false},

		{"no health check", func(u *updateEnd) { u.spec.Health.Type = appspec.HealthNone }, true},
		{"command that may be missing", func(u *updateEnd) {
			u.spec.Health.Type, u.spec.Health.Command = appspec.HealthCommand, []string{"curl"}
			u.spec.Health.IgnoreAfter = appspec.Duration(time.Minute)
		}, true},
		{"image that may have no check", func(u *updateEnd) { u.spec.Health.Type = appspec.HealthImage }, true},
		{"rollout.steady", func(u *updateEnd) { u.spec.Rollout.Steady = appspec.Duration(10 * time.Second) }, true},
		{"rollout.max_errors", func(u *updateEnd) { u.spec.Rollout.MaxErrors = "0%" }, true},
		{"replica volume", func(u *updateEnd) {
			u.spec.Volumes = []appspec.Volume{{Name: "data", Target: "/data", Scope: appspec.ScopeReplica}}
		}, true},
		{"container has restarted", func(u *updateEnd) { u.row.Failures = 1 }, true},
		{"stand-in has restarted long ago", func(u *updateEnd) { u.standIn.Restarts.Count = 1 }, true},

		{"stand-in is not steady", func(u *updateEnd) { u.standIn.Since = now - 9_999 }, true},
		{"stand-in is unhealthy", func(u *updateEnd) { u.standIn.Status = false }, true},
		{"stand-in is draining", func(u *updateEnd) { u.standIn.Desired = fsm.Draining }, true},
		{"stand-in has another version", func(u *updateEnd) { u.standIn.Build = 1 }, true},
		{"steady container is no stand-in", func(u *updateEnd) { u.standIn.StandIn = false }, true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			u := newUpdateEnd(now)
			tt.change(&u)
			for _, after := range []int64{0, 9_999, 10_000} {
				if after > 0 { // as the first pass has planned
					u.standIn.Desired = fsm.Draining
				}
				want := after == 10_000 || after == 0 && !tt.waits
				if ends, _ := u.plan(now + after); ends != want {
					t.Errorf("update ends after %d ms = %t, want %t", after, ends, want)
				}
			}
		})
	}
}

func TestStandInRunsUntilChecksPass(t *testing.T) {
	const now = modelStart
	u := newUpdateEnd(now)
	u.spec.Rollout.Check, u.spec.Ready = &appspec.Probe{Path: "/check"}, &appspec.Probe{Path: "/ready"}
	u.standIn.Checked, u.standIn.Ready = true, true
	for _, checked := range []bool{false, true} {
		for _, ready := range []bool{false, true} {
			u.row.Checked, u.row.Ready = checked, ready
			if ends, drains := u.plan(now); ends != (checked && ready) || drains != ends {
				t.Errorf("checked %t, ready %t: update ends = %t, stand-in drains = %t; want both only after both checks",
					checked, ready, ends, drains)
			}
		}
	}
}

func TestOnlyUpdateWithStandInEndsBeforeItsContainersAreSteady(t *testing.T) {
	for _, tt := range []struct {
		service string
		early   bool
	}{
		{"web", true}, {"web single", true}, {"web ready", true}, {"web migrate", true},
		{"web stop-first", false}, {"db", false}, {"etcd", false},
	} {
		stats, apply := newModelStats(), "apply "+tt.service
		m, broken := history{apply, "wait 70s", apply, "until place", "elect", "wait 70s"}.run(stats)
		if broken.promise != "" {
			t.Fatalf("%s breaks %q: %s", tt.service, broken.promise, broken.detail)
		}
		good := slices.ContainsFunc(m.s.Services, func(sv fsm.Service) bool { return sv.BuildWasGood(2) })
		if early := stats.paths["update with one wait"] > 0; !good || early != tt.early {
			t.Errorf("%s: good = %t, ended early = %t; want true and %t", tt.service, good, early, tt.early)
		}
	}
}

func slowStarter(image string) appspec.Spec {
	return appspec.Spec{Name: "db", Image: image, DefaultsLevel: appspec.ComposeLevel,
		Restart: appspec.RestartOnFailure,
		Health:  appspec.Health{Type: appspec.HealthTCP, StartTimeout: appspec.Duration(10 * time.Minute)},
		Volumes: []appspec.Volume{{Name: "data", Target: "/data", Scope: appspec.ScopeCluster}}}
}

// crashFor makes each container of an image exit within a second of its start.
func (c *lifecycleCluster) crashFor(d time.Duration, image string, completed bool) {
	for range d / time.Second {
		for _, row := range c.s.Containers {
			if row.Image == image && row.Observed == fsm.Running {
				report := observationOf(row, fsm.Stopped)
				report.Completed, report.Reason = completed, "it exited"
				c.apply(report)
			}
		}
		c.advance(time.Second)
	}
}

func TestUpdateThatKeepsExitingIsRolledBackEarly(t *testing.T) {
	for _, exitsWithZero := range []bool{false, true} {
		c := newLifecycleCluster(t, slowStarter("db:1"))
		c.advance(time.Minute)
		c.unhealthy["db"] = true
		c.deploy(slowStarter("db:2"))
		c.crashFor(110*time.Second, "db:2", exitsWithZero)
		c.wantNewest("db", 2, fsm.Rolling, "")
		c.crashFor(20*time.Second, "db:2", exitsWithZero)
		c.unhealthy["db"] = false
		c.advance(time.Minute)
		c.wantNewest("db", 3, fsm.Good, "healthy")
	}
}

func TestSlowStartAfterEarlyCrashesIsNotRolledBack(t *testing.T) {
	c := newLifecycleCluster(t, slowStarter("db:1"))
	c.advance(time.Minute)
	c.unhealthy["db"] = true
	c.deploy(slowStarter("db:2"))
	c.crashFor(30*time.Second, "db:2", false)
	c.advance(8 * time.Minute)
	c.wantNewest("db", 2, fsm.Rolling, "")
}

func TestFirstRevisionRecoversFromCrashLoop(t *testing.T) {
	c := newLifecycleCluster(t)
	c.unhealthy["db"] = true
	c.deploy(slowStarter("db:1"), dependent("app:1", "db", appspec.ConditionHealthy))
	c.crashFor(3*time.Minute, "db:1", false)
	c.wantNewest("db", 1, fsm.Failed, "keeps crashing: it exited")
	c.wantWait("app", "but it has failed", true)
	c.unhealthy["db"] = false
	c.advance(2 * time.Minute)
	c.wantNewest("db", 1, fsm.Good, "healthy")
	c.wantNewest("app", 1, fsm.Good, "healthy")
}
