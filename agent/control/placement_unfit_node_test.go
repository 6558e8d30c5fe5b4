package control

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"orch/agent/control/health"
	"orch/fsm"
	"orch/fsm/appspec"
)

// imageOnlyOn makes starts of image fail on every node but one.
func imageOnlyOn(node, image string) func(fsm.Container) (string, bool) {
	return func(row fsm.Container) (string, bool) {
		if row.Image == image && row.Node != node {
			return fsm.ReasonCannotRun + row.Node + ": no such image", false
		}
		return "", false
	}
}

// Nodes that cannot run a revision lose its rows, and rebalancing gives them none back. They are
// tried again after an hour.
func TestRowMovesToNodeThatCanRunIt(t *testing.T) {
	withDeployedService(t, 3, imageOnlyOn("c", "acts:2"), func(c *fakeCluster, _ func()) {
		c.mustPropose(fsm.PutService{Spec: specWithImage("acts:2")})
		on := func(node string, n int) func(*fsm.State) bool {
			return func(v *fsm.State) bool { return rowsPerNode(v)[node] == n && allRunning(3, "acts:2")(v) }
		}
		c.waitUntil(20*time.Second, "all where it runs", withRowBounds(t, 3, 4, on("c", 3)))
		c.waitUntil(3*time.Second, "the revision is good", revisionIs(2, fsm.Good))
		c.holdsFor(10*time.Minute, "where they stay", on("c", 3))
	})
}

// A revision that no node can run is rolled back after the same time as one that never becomes
// healthy.
func TestRevisionThatRunsNowhereIsRolledBack(t *testing.T) {
	withDeployedService(t, 3, imageOnlyOn("", "acts:2"), func(c *fakeCluster, _ func()) {
		c.mustPropose(fsm.PutService{Spec: specWithImage("acts:2")})
		took := c.waitUntil(40*time.Second, "revision failed", withRowBounds(t, 3, 4, revisionIs(2, fsm.Failed)))
		if sv, _ := c.View().Service("acts"); took < 25*time.Second || !strings.Contains(sv.Revisions[1].Reason, "no such image") {
			t.Errorf("after %s: %s", took, sv.Revisions[1].Reason)
		}
		c.waitUntil(5*time.Second, "back", withRowBounds(t, 3, 4, allRunning(3, "acts:1")))
	})
}

// The image arrives on one node after all nodes have been tried.
func TestRowFindsNodeThatGetsImageLater(t *testing.T) {
	for _, nodeWithImage := range []string{"a", "b", "c"} {
		t.Run(nodeWithImage, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newFakeCluster(t, "a", "b", "c")
				var has atomic.Bool
				var runners []*fakeRunner
				for _, id := range []string{"a", "b", "c"} {
					runners = append(runners, &fakeRunner{c: c, node: id, fails: func(row fsm.Container) (string, bool) {
						if has.Load() && row.Node == nodeWithImage {
							return "", false
						}
						return fsm.ReasonCannotRun + row.Node + ": no such image", false
					}})
				}
				defer c.startRunners(runners...)()
				_, stop := c.startLeader("a")
				defer stop()
				c.mustPropose(fsm.PutService{Spec: testSpec(1)})
				c.holdsFor(5*time.Minute, "it is nowhere", healthyRows(0))
				if n := len(c.commands()); n > 60 {
					t.Errorf("%d commands in five minutes", n)
				}
				has.Store(true)
				c.waitUntil(5*time.Minute, "it runs on "+nodeWithImage, healthyRows(1))
			})
		})
	}
}

// The row's reason says why it stays.
func TestRowWithDataStaysOnUnfitNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t, "a", "b")
		defer c.startRunners(&fakeRunner{c: c, node: "a", fails: imageOnlyOn("b", "acts:1")}, &fakeRunner{c: c, node: "b"})()
		_, stop := c.startLeader("b")
		defer stop()
		s := testSpec(1)
		s.Volumes = []appspec.Volume{{Name: "db", Target: "/data"}}
		c.mustPropose(fsm.PutService{Spec: s})
		hasReason := func(v *fsm.State) bool {
			r := v.Rows("acts")
			return len(r) == 1 && r[0].Node == "a" && strings.Contains(r[0].Reason, "no such image") &&
				strings.HasSuffix(r[0].Reason, "; it stays on a, which has its data")
		}
		c.waitUntil(10*time.Second, "the reason is reported", hasReason)
		c.holdsFor(time.Minute, "on a", func(v *fsm.State) bool { return rowsPerNode(v)["a"] == 1 })
	})
}

// The same build runs reliably on the other nodes.
func TestCrashLoopingRowMovesOffFaultyNode(t *testing.T) {
	withDeployedService(t, 3, nil, func(c *fakeCluster, _ func()) {
		time.Sleep(10 * time.Second) // let the others stay healthy for a while
		crashes := 0
		c.waitUntil(5*time.Minute, "it is elsewhere", func(v *fsm.State) bool {
			for _, r := range v.RowsOn("b") {
				if r.Status && r.Observed == fsm.Running {
					crashes++
					_, _ = c.Propose(t.Context(), fsm.Observe{Node: "b", Service: "acts", Number: r.Number,
						Generation: r.Generation, Phase: fsm.Stopped, Reason: "exit code 137"})
				}
			}
			return len(v.RowsOn("b")) == 0 && len(v.Rotation("acts")) == 3
		})
		if crashes < nodeFaultRestarts || crashes > nodeFaultRestarts+2 {
			t.Errorf("moved after %d crashes, want about nodeFaultRestarts", crashes)
		}
		c.holdsFor(10*time.Minute, "and stays there", func(v *fsm.State) bool { return len(v.RowsOn("b")) == 0 })
	})
}

// A service with one container waits for the lost node that has its data. With if_lost: begin, it
// starts elsewhere.
func TestServiceWaitsForDataOnLostNode(t *testing.T) {
	for _, test := range []struct {
		ifLost string
		max    int
		moves  bool
	}{{"", 1, false}, {"", 3, true}, {appspec.IfLostWait, 3, false}, {appspec.IfLostBegin, 1, true}} {
		t.Run(fmt.Sprintf("%q of %d", test.ifLost, test.max), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newFakeCluster(t, "a", "b", "c")
				defer c.startDefaultRunners("a", "b", "c")()
				_, stop := c.startLeader("b")
				defer stop()
				s := testSpec(1)
				s.Scale.Max, s.Volumes = test.max, []appspec.Volume{{Name: "db", Target: "/data", IfLost: test.ifLost}}
				c.mustPropose(fsm.PutService{Spec: s})
				c.waitUntil(2*time.Second, "healthy", healthyRows(1))
				c.locked(func() { c.gossip["a"], c.apiDown["a"] = "dead", true })
				c.net.stop(rowAddr(c.View().Rows("acts")[0]))
				if test.moves {
					c.waitUntil(5*time.Second, "elsewhere", func(v *fsm.State) bool { return rowsPerNode(v)["a"] == 0 && healthyRows(1)(v) })
					return
				}
				s.Image = "acts:2"
				c.mustPropose(fsm.PutService{Spec: s}) // an update does not start without the data either
				c.waitUntil(5*time.Second, "the reason is reported", func(v *fsm.State) bool {
					return strings.Contains(v.Rows("acts")[0].Reason, "node a is down and has the data of volume db") &&
						!v.Rows("acts")[0].Status
				})
				c.holdsFor(time.Minute, "it waits", func(v *fsm.State) bool { return rowsPerNode(v)["a"] == 1 && len(v.Rows("acts")) == 1 })
				tomorrow := Config{Node: "b", Now: func() int64 { return nowMillis() + (25 * time.Hour).Milliseconds() }}
				health, voters := map[string]memberHealth{"b": {Healthy: true}, "c": {Healthy: true}},
					[]Voter{{"a", "raft-a", true}, {"b", "raft-b", true}, {"c", "raft-c", true}}
				if plan := planVoters(c.View(), voters, health, tomorrow); len(plan) != 1 || plan[0].describe() != "remove a" {
					t.Errorf("plan = %+v, want a removed as a voter", plan)
				}
				if plan := planVoters(c.View(), voters[1:], health, tomorrow); len(plan) != 0 {
					t.Errorf("plan = %+v, want none while a has the data", plan)
				}
				c.locked(func() { c.gossip["a"], c.apiDown["a"] = "alive", false })
				c.waitUntil(time.Minute, "it is back with its data and runs the new revision", func(v *fsm.State) bool {
					if n := len(v.Rows("acts")); n != 1 {
						t.Fatalf("got %d containers, want 1", n)
					}
					return rowsPerNode(v)["a"] == 1 && healthyRows(1)(v) && v.Rows("acts")[0].Image == "acts:2"
				})
			})
		})
	}
}

// A service's only container with a volume is replaced without a stand-in, which would serve from
// an empty directory. A bad revision is still rolled back.
func TestSingleContainerWithVolumeGetsNoStandIn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t, "a", "b")
		defer c.startRunners(&fakeRunner{c: c, node: "a", broken: []string{"broken"}}, &fakeRunner{c: c, node: "b"})()
		_, stop := c.startLeader("b")
		defer stop()
		s := testSpec(1)
		s.Scale.Max, s.Volumes = 1, []appspec.Volume{{Name: "db", Target: "/data"}}
		c.mustPropose(fsm.PutService{Spec: s})
		c.waitUntil(2*time.Second, "healthy", healthyRows(1))
		c.waitUntil(3*time.Second, "revision 1 is good", revisionIs(1, fsm.Good))
		one := func(ok func(*fsm.State) bool) func(*fsm.State) bool {
			return func(v *fsm.State) bool {
				if r := v.Rows("acts"); len(r) != 1 || r[0].Node != "a" {
					t.Fatalf("rows = %+v, want one on a", r)
				}
				return ok(v)
			}
		}
		for i, image := range []string{"acts:2", "acts:3"} {
			s.Image = image
			c.mustPropose(fsm.PutService{Spec: s})
			c.waitUntil(5*time.Second, image, one(allRunning(1, image)))
			c.waitUntil(3*time.Second, "it is good", revisionIs(uint64(2+i), fsm.Good))
		}
		s.Image = "broken"
		c.mustPropose(fsm.PutService{Spec: s})
		c.waitUntil(time.Minute, "rolled back", one(revisionIs(4, fsm.Failed)))
		c.waitUntil(time.Minute, "it serves", one(allRunning(1, "acts:3")))
	})
}

// A node that failed without the image is fit again once it has the image. One that failed with the
// image is not.
func TestNodeIsFitAgainAfterImageArrives(t *testing.T) {
	const now = int64(10_000_000)
	v := &fsm.State{Stamp: now, Services: []fsm.Service{{
		Name: "acts", Revisions: []fsm.Revision{{Number: 1, Build: 1, Fingerprint: "f"}},
		Unfit: []fsm.Unfit{{Node: "a", Build: 1, At: now - 2000}, {Node: "b", Build: 1, At: now - 2000},
			{Node: "c", Build: 1, At: now - 2000}},
	}}, Images: []fsm.KeptImage{{Key: "f", Copies: []fsm.ImageCopy{{Node: "a", Has: true, At: now - 1000},
		{Node: "b", Has: true, At: now - 3000}}}}}
	got := unfitNodes(v)
	if got[nodeService{"a", "acts"}] != 0 || got[nodeService{"b", "acts"}] == 0 || got[nodeService{"c", "acts"}] == 0 {
		t.Errorf("unfit nodes = %v, want b and c", got)
	}
}

// The reason for a restart after a backoff is the complete original failure, not just the last
// probe's error. It also says if the row is pinned by its data.
func TestFailureReasonSurvivesBackoff(t *testing.T) {
	const now = int64(10_000_000)
	s := testSpec(2)
	s.Volumes = []appspec.Volume{{Name: "db", Target: "/data"}}
	row := fsm.Container{Service: "acts", Number: 1, Generation: 7, Node: "a", Port: 8000, Desired: fsm.Running,
		Observed: fsm.Running, Since: now - 20_000, Failures: 6, Build: 1}
	healthy := fsm.Container{Service: "acts", Number: 2, Generation: 1, Node: "b", Port: 8001, Status: true,
		Desired: fsm.Running, Observed: fsm.Running, Since: now - 600_000, Build: 1}
	v := &fsm.State{Services: []fsm.Service{{Name: "acts", Spec: s}},
		Nodes: []fsm.Node{{ID: "a", Status: fsm.NodeAlive}, {ID: "b", Status: fsm.NodeAlive}}}
	observations := map[rowKey]health.History{rowKeyOf(row): {Verdict: health.Failed, Failures: 9,
		Reason: "GET /health returned 404 " + strings.Repeat("x", fsm.MaxReason)}}
	plan := func(row fsm.Container) []Action {
		v.Containers = []fsm.Container{row, healthy}
		return planHealth(v, observations, now, 0)
	}
	backoffPlan := plan(row)
	if len(backoffPlan) != 1 {
		t.Fatalf("plan = %+v, want one action", backoffPlan)
	}
	backoff, ok := backoffPlan[0].Command.(fsm.BackOff)
	if !ok || len(backoff.Reason) > fsm.MaxReason ||
		!strings.Contains(backoff.Reason, "is health.path correct?; relaunches so far: 6") ||
		!strings.HasSuffix(backoff.Reason, "it stays on a, which has its data") {
		t.Fatalf("plan = %+v, want a backoff with the full reason", backoffPlan)
	}
	row.RetryAt, row.Reason, row.Status = now, backoff.Reason, false
	restartPlan := plan(row)
	if len(restartPlan) != 1 {
		t.Fatalf("plan = %+v, want one action", restartPlan)
	}
	if r, ok := restartPlan[0].Command.(fsm.Relaunch); !ok || r.Node != "a" || !strings.HasSuffix(r.Reason, "is health.path correct?") {
		t.Errorf("plan = %+v, want a restart on a with the original reason", restartPlan)
	}
}

// If the row cannot move, the reason is reported once.
func TestPendingRowMovesWhenEngineIsDown(t *testing.T) {
	const now = int64(10_000_000)
	s := testSpec(1)
	v := &fsm.State{Services: []fsm.Service{{Name: "acts", Spec: s}},
		Nodes: []fsm.Node{{ID: "a", Status: fsm.NodeAlive}, {ID: "b", Status: fsm.NodeAlive}}}
	row := fsm.Container{Service: "acts", Number: 1, Generation: 1, Node: "a", Port: 8000, Desired: fsm.Running,
		Observed: fsm.Pending, Since: now - 5000, Reason: fsm.ReasonNoEngine + fsm.ShortenReason(strings.Repeat("x", 300), 80)}
	v.Containers = []fsm.Container{row}
	moves := planHealth(v, nil, now, 0)
	if len(moves) != 1 || moves[0].Command.(fsm.Relaunch).Node != "b" {
		t.Fatalf("plan = %+v, want a move to b", moves)
	}
	moved, _, err := fsm.Apply(v, 1, 1, now, moves[0].Command)
	if secondPlan := planHealth(moved, nil, now, 0); err != nil || len(secondPlan) != 0 {
		t.Errorf("plan after the move = %+v, %v; want none", secondPlan, err)
	}
	v.Services[0].Spec.Volumes = []appspec.Volume{{Name: "db", Target: "/data"}}
	plan := planHealth(v, nil, now, 0)
	if len(plan) != 1 {
		t.Fatalf("plan = %+v, want one action", plan)
	}
	cmd, ok := plan[0].Command.(fsm.SetStatus)
	if !ok || !strings.HasPrefix(cmd.Reason, fsm.ReasonNoEngine) ||
		!strings.HasSuffix(cmd.Reason, "; it stays on a, which has its data") || len(cmd.Reason) > fsm.MaxReason {
		t.Errorf("plan = %+v, want a status that says why the row stays", plan)
	}
	v.Containers[0].Reason = cmd.Reason
	if secondPlan := planHealth(v, nil, now+1000, 0); len(secondPlan) != 0 {
		t.Errorf("second plan = %+v, want none", secondPlan)
	}
}
