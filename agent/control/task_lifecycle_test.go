package control

import (
	"strings"
	"testing"
	"time"

	"orch/agent/control/health"
	"orch/fsm"
	"orch/fsm/appspec"
)

// beforeCluster runs the leader's plans against nodes that follow the desired state immediately,
// except that a before command exits only when the test ends it.
type beforeCluster struct {
	t    *testing.T
	s    *fsm.State
	now  int64
	spec appspec.Spec
}

// newBeforeCluster has three nodes and the good revision 1 of service shop.
func newBeforeCluster(t *testing.T, edit func(*appspec.Spec)) *beforeCluster {
	c := &beforeCluster{t: t, s: &fsm.State{}, now: 1e12,
		spec: appspec.Spec{Name: "shop", Image: "shop:1", Before: []string{"migrate"}}.WithDefaults()}
	edit(&c.spec)
	c.apply(fsm.InitCluster{ClusterID: "c1", Level: fsm.TaskLevel})
	for _, id := range []string{"a", "b", "c"} {
		c.apply(fsm.PutNode{Node: fsm.Node{ID: id, Addr: id, APIAddr: "api-" + id, RaftAddr: "raft-" + id}})
		c.apply(fsm.ReportVolumes{Node: id, Seen: c.s.Applied})
	}
	c.put(func(*appspec.Spec) {})
	c.endTask(fsm.EndTask{Good: true})
	c.wantOutcome(1, fsm.Good)
	return c
}

func (c *beforeCluster) apply(command fsm.Command) {
	c.t.Helper()
	var err error
	if c.s, _, err = fsm.Apply(c.s, c.s.Applied+1, 1, c.now, command); err != nil {
		c.t.Fatalf("%T%+v: %v", command, command, err)
	}
}

func (c *beforeCluster) service() fsm.Service {
	sv, _ := c.s.Service("shop")
	return sv
}

func (c *beforeCluster) put(edit func(*appspec.Spec)) {
	edit(&c.spec)
	c.apply(fsm.PutService{Spec: c.spec})
	c.run(time.Minute)
}

func (c *beforeCluster) endTask(end fsm.EndTask) {
	task := c.service().Task
	end.Service, end.Build, end.Attempt, end.Node = "shop", task.Build, task.Attempt, task.Node
	c.apply(end)
	c.run(5 * time.Minute)
}

func (c *beforeCluster) run(d time.Duration) {
	for range d / time.Second {
		c.now += 1000
		observations, reports := map[rowKey]health.History{}, map[string]Report{}
		for _, r := range c.s.Containers {
			phase := fsm.Running
			if r.Desired == fsm.Stopped {
				phase = fsm.Stopped
			}
			c.apply(fsm.Observe{Node: r.Node, Service: r.Service, Number: r.Number, Generation: r.Generation, Phase: phase})
			observations[rowKeyOf(r)] = health.History{Verdict: health.Pass, WasHealthy: true}
		}
		for _, n := range c.s.Nodes {
			reports[n.ID] = Report{Serving: c.s.Applied}
		}
		for _, plan := range []func(*fsm.State, int64) []Action{
			func(v *fsm.State, now int64) []Action { return planHealth(v, observations, now, 0) },
			planScale, planRollout, planRows, planTasks,
			func(v *fsm.State, now int64) []Action { return planDrain(v, reports, now) },
		} {
			for _, a := range plan(c.s, c.now) {
				c.apply(a.Command)
			}
		}
	}
}

func (c *beforeCluster) wantOutcome(number int, want fsm.Outcome) fsm.Revision {
	c.t.Helper()
	r := c.service().Revisions[number-1]
	if r.Outcome != want {
		c.t.Fatalf("revision %d is %s (%s), want %s", number, r.Outcome, r.Reason, want)
	}
	return r
}

func (c *beforeCluster) wantRows(n int, image string) {
	c.t.Helper()
	rows := c.s.Rows("shop")
	for _, row := range rows {
		if row.Image != image {
			c.t.Errorf("container %d runs %s, want %s", row.Number, row.Image, image)
		}
	}
	if len(rows) != n {
		c.t.Errorf("%d containers, want %d", len(rows), n)
	}
}

func (c *beforeCluster) wantRunningTask(id uint64, attempt int) {
	c.t.Helper()
	if task := c.service().Task; task.Build != id || task.Attempt != attempt || task.Phase != fsm.Running {
		c.t.Fatalf("task = %+v, want attempt %d of %d running", task, attempt, id)
	}
}

func noEdit(*appspec.Spec) {}

func nextImage(s *appspec.Spec) { s.Image += "1" }

func TestOldVersionScalesAndMovesWhileBeforeRuns(t *testing.T) {
	c := newBeforeCluster(t, noEdit)
	c.put(nextImage)
	c.apply(fsm.ManualScale{Service: "shop", Count: 4})
	c.run(time.Minute)
	c.wantRows(4, "shop:1")
	c.apply(fsm.DrainNode{ID: "a", Deadline: c.now + time.Hour.Milliseconds()})
	c.run(5 * time.Minute)
	c.wantRows(4, "shop:1")
	if rows := c.s.RowsOn("a"); len(rows) > 0 {
		t.Errorf("the drained node still has %+v", rows)
	}
	c.endTask(fsm.EndTask{Good: true})
	c.wantRows(4, "shop:11")
}

func TestSingleWriterDoesNotStartDuringBefore(t *testing.T) {
	for _, scope := range []string{appspec.ScopeCluster, appspec.ScopeReplica} {
		c := newBeforeCluster(t, func(s *appspec.Spec) {
			s.Volumes = []appspec.Volume{{Name: "data", Target: "/data", Scope: scope}}
			if s.Scale.Max = 1; scope == appspec.ScopeReplica {
				s.Scale.Min, s.Scale.Max = 2, 2
			}
		})
		c.put(nextImage)
		first, _ := c.s.Container("shop", 1)
		c.apply(fsm.Drain{Row: first.Row()})
		c.run(time.Minute)
		c.wantRows(c.spec.Scale.Max-1, "shop:1")
		c.put(func(s *appspec.Spec) { s.Image, s.Before = "shop:3", nil }) // the command is stopping now
		c.wantRows(c.spec.Scale.Max-1, "shop:1")
		c.endTask(fsm.EndTask{Canceled: true})
		c.wantRows(c.spec.Scale.Max, "shop:3")
	}
}

func TestChangedBeforeRunsWithoutNewContainers(t *testing.T) {
	c := newBeforeCluster(t, noEdit)
	c.put(func(s *appspec.Spec) { s.Before = []string{"false"} })
	c.wantOutcome(2, fsm.Rolling)
	c.endTask(fsm.EndTask{Reason: "exit code 1"})
	c.wantOutcome(2, fsm.Failed)
	c.wantOutcome(3, fsm.Good)
	c.put(func(s *appspec.Spec) { s.Before = []string{"true"} })
	c.endTask(fsm.EndTask{Good: true})
	c.wantOutcome(4, fsm.Good)
	if rows := c.s.Rows("shop"); len(rows) != 1 || rows[0].Number != 1 || rows[0].Generation != 1 {
		t.Errorf("containers = %+v, want the first one untouched", rows)
	}
}

func TestBeforeTimeoutFailsTheRollout(t *testing.T) {
	c := newBeforeCluster(t, noEdit)
	c.put(func(s *appspec.Spec) { s.Image, s.BeforeTimeout = "shop:2", appspec.Duration(90*time.Second) })
	c.wantOutcome(2, fsm.Rolling)
	c.run(time.Minute)
	if r := c.wantOutcome(2, fsm.Failed); !strings.Contains(r.Reason, "before_timeout (1m30s)") {
		t.Errorf("reason = %q, want it to name the limit", r.Reason)
	}
	c.endTask(fsm.EndTask{Canceled: true})
	c.wantOutcome(3, fsm.Good)
	c.wantRows(1, "shop:1")
}

func TestNextBeforeStartsWhenPreviousHasExitedOrIsLost(t *testing.T) {
	c := newBeforeCluster(t, noEdit)
	c.put(nextImage)
	c.put(nextImage)
	c.wantRunningTask(2, 1)
	c.endTask(fsm.EndTask{Canceled: true})
	c.put(nextImage)
	c.wantRunningTask(3, 1)
	c.apply(fsm.SetNodeStatus{ID: c.service().Task.Node, Seen: c.s.Applied, Status: fsm.NodeDead})
	c.run(2 * time.Second)
	c.wantRunningTask(4, 1)
}

func TestBeforeRunsAgainAfterStopAndStart(t *testing.T) {
	c := newBeforeCluster(t, noEdit)
	c.put(nextImage)
	c.apply(fsm.StopService{Service: "shop", Stopped: true})
	c.endTask(fsm.EndTask{Canceled: true})
	c.apply(fsm.StopService{Service: "shop"})
	c.run(time.Minute)
	c.wantRunningTask(2, 2)
	c.wantRows(0, "")
}

func TestDeleteReportsWaitingForBefore(t *testing.T) {
	c := newBeforeCluster(t, noEdit)
	c.put(nextImage)
	c.apply(fsm.RemoveService{Name: "shop"})
	c.run(time.Minute)
	want := "before command of revision 2 to stop on " + c.service().Task.Node
	if all := Upcoming(c.s, c.now, nil); len(all) != 1 || all[0].What != "delete shop" || !strings.Contains(all[0].Reason, want) {
		t.Errorf("upcoming = %+v, want the deletion with %q", all, want)
	}
}

func TestOldVersionIsReplacedOffADeadDaemonWhileBeforeRuns(t *testing.T) {
	c := newBeforeCluster(t, noEdit)
	c.put(nextImage)
	row, _ := c.s.Container("shop", 1)
	c.apply(fsm.SetNodeStatus{ID: row.Node, Seen: c.s.Applied, Status: fsm.NodeDead})
	c.run(10 * time.Minute)
	c.wantRows(1, "shop:1")
	if rows := c.s.RowsOn(row.Node); len(rows) > 0 {
		t.Errorf("the dead node still has %+v", rows)
	}
}
