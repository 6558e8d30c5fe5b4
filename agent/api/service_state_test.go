package api

import (
	"testing"

	"orch/fsm"
	"orch/fsm/appspec"
)

// oneContainer applies commands to a state with the service web, whose container is healthy on n1.
type oneContainer struct {
	t *testing.T
	v *fsm.State
}

func newOneContainer(t *testing.T, level int) *oneContainer {
	c := &oneContainer{t, &fsm.State{Level: level, Stamp: 1e12, Nodes: []fsm.Node{{ID: "n1", Status: fsm.NodeAlive}, {ID: "n2", Status: fsm.NodeAlive}}}}
	c.apply(fsm.PutService{Spec: appspec.Spec{Name: "web", Image: "web:1"}.WithDefaults()})
	c.apply(fsm.Decide{Service: "web", Seen: c.v.Applied, Decision: fsm.Decision{Desired: 1}})
	c.apply(fsm.Place{Service: "web", Number: 1, Node: "n1", Port: 8000})
	c.expect(0, StateUpdating, "", StatePending, 0)
	c.becomeHealthy()
	c.apply(fsm.EndRollout{Service: "web", Revision: 1, Outcome: fsm.Good})
	return c
}

func (c *oneContainer) apply(command fsm.Command) {
	c.t.Helper()
	var err error
	if c.v, _, err = fsm.Apply(c.v, c.v.Applied+1, 1, c.v.Stamp+1, command); err != nil {
		c.t.Fatal(err)
	}
}

func (c *oneContainer) row() fsm.Row { return c.v.Containers[0].Row() }

func (c *oneContainer) observe(p fsm.Phase, reason string) {
	c.apply(fsm.Observe{Node: c.v.Containers[0].Node, Service: "web", Number: 1, Generation: c.row().Generation, Phase: p, Reason: reason})
}

func (c *oneContainer) becomeHealthy() {
	c.observe(fsm.Running, "")
	c.apply(fsm.SetStatus{Row: c.row(), Status: true})
}

// expect checks the service and its container, a number of ms after the last command.
func (c *oneContainer) expect(after int64, service State, cause string, container State, restarts int) {
	c.t.Helper()
	s, r := Services(c.v, c.v.Stamp+after)[0], RowsAt(c.v, c.v.Stamp+after)[0]
	if s.State != service || s.Cause != cause || r.State != container || r.Restarts != restarts {
		c.t.Errorf("service is %s (%q), container is %s after %d restarts; want %s (%q), %s and %d",
			s.State, s.Cause, r.State, r.Restarts, service, cause, container, restarts)
	}
}

func TestCrashLoopIsCrashingThroughoutItsCycle(t *testing.T) {
	const oom = "exit code 137: out of memory"
	for level, whileHealthy := range map[int]string{17: "restarted 2 times in a row", 18: oom} {
		c := newOneContainer(t, level)
		c.expect(0, StateHealthy, "", StateHealthy, 0)
		c.observe(fsm.Stopped, oom)
		c.apply(fsm.Relaunch{Row: c.row(), Node: "n1", Port: 8000, Failures: 1, Reason: oom})
		c.observe(fsm.Running, "")
		c.expect(0, StateCrashing, "web/1: "+oom, StateCrashing, 1)
		c.observe(fsm.Stopped, oom)
		c.apply(fsm.BackOff{Row: c.row(), RetryAt: c.v.Stamp + 47_500, Failures: 1, Reason: oom + "; relaunches so far: 1, next in 47.5s"})
		c.expect(0, StateCrashing, "web/1: "+oom+"; next restart in 48s", StateCrashing, 1)
		c.expect(40_000, StateCrashing, "web/1: "+oom+"; next restart in 8s", StateCrashing, 1)
		c.expect(50_000, StateCrashing, "web/1: "+oom, StateCrashing, 1)
		c.apply(fsm.Relaunch{Row: c.row(), Node: "n1", Port: 8000, Failures: 2, Reason: oom})
		c.becomeHealthy()
		c.expect(0, StateCrashing, "web/1: "+whileHealthy, StateCrashing, 2)
		c.expect(fsm.StableAfter, StateHealthy, "", StateHealthy, 2)
	}
}

func TestRestartsCountFailuresButNotDeploysOrLostNodes(t *testing.T) {
	c := newOneContainer(t, fsm.NewestLevel)
	for restarts := range 3 {
		c.v.Stamp += fsm.StableAfter
		c.apply(fsm.SetStatus{Row: c.row(), Reason: "GET / returned 500"})
		c.expect(0, StateUnhealthy, "web/1: GET / returned 500", StateUnhealthy, restarts)
		c.apply(fsm.Relaunch{Row: c.row(), Node: "n1", Port: 8000, Failures: 1, Reason: "GET / returned 500"})
		c.becomeHealthy()
	}
	c.v.Nodes[0].Status = fsm.NodeDead
	if s, r := Services(c.v, c.v.Stamp)[0], Rows(c.v)[0]; s.State != StateUnhealthy || s.Ready != 0 || r.State != StateDegraded {
		t.Errorf("on a dead node: service = %+v, container = %+v; want unhealthy and degraded", s, r)
	}
	c.apply(fsm.Relaunch{Row: c.row(), Node: "n2", Port: 8000, Failures: 1, Reason: "node n1 is down"})
	c.observe(fsm.Running, "")
	c.expect(0, StateUpdating, "", StateStarting, 3)
	c.becomeHealthy()

	c.apply(fsm.PutService{Spec: appspec.Spec{Name: "web", Image: "web:2"}.WithDefaults()})
	c.apply(fsm.Renew{Row: c.row(), Node: "n2", Build: 2})
	c.expect(0, StateUpdating, "", StateStopping, 3)
	c.v.Nodes[1].Status = fsm.NodeDead
	c.expect(0, StateUnhealthy, "web/1: node n2 is dead", StateUnknown, 3)
	c.v.Nodes[1].Status = fsm.NodeAlive
	c.observe(fsm.Stopped, "")
	c.expect(0, StateUpdating, "", StatePending, 0)
}

func TestWorkerHasNoPort(t *testing.T) {
	for port, want := range map[int]int{0: 0, 5432: 5432} {
		spec := appspec.Spec{Name: "worker", Private: true, ContainerPort: port, Health: appspec.Health{Type: appspec.HealthNone}}.WithDefaults()
		if got := knownPort(spec); got != want {
			t.Errorf("with container_port %d: port = %d, want %d", port, got, want)
		}
	}
}

func TestSlowCrashLoopIsCrashing(t *testing.T) {
	c := newOneContainer(t, fsm.NewestLevel)
	crashAfter := func(ms int64) {
		c.v.Stamp += ms
		c.observe(fsm.Stopped, "exit code 1")
		c.apply(fsm.Relaunch{Row: c.row(), Node: "n1", Port: 8000, Failures: 1, Reason: "exit code 1"})
		c.becomeHealthy()
	}
	for range 3 {
		c.expect(0, StateHealthy, "", StateHealthy, c.v.Containers[0].Restarts.Count)
		crashAfter(60_000)
	}
	c.expect(120_000, StateCrashing, "web/1: exit code 1", StateCrashing, 3)
	c.expect(fsm.CrashLoopGap, StateHealthy, "", StateHealthy, 3)
	crashAfter(fsm.CrashLoopGap)
	c.expect(0, StateHealthy, "", StateHealthy, 4)
}

func TestContainerFromBeforeLevel18BecomesUnhealthy(t *testing.T) {
	for _, level := range []int{17, 18} {
		c := newOneContainer(t, 17)
		c.v.Level = level
		c.apply(fsm.SetStatus{Row: c.row(), Reason: "refused"})
		c.expect(0, StateUnhealthy, "web/1: refused", StateUnhealthy, 0)
		c.v.Nodes[0].Status = fsm.NodeDead
		c.apply(fsm.Relaunch{Row: c.row(), Node: "n2", Port: 8000, Reason: "node n1 is down"})
		c.observe(fsm.Running, "")
		c.expect(0, StateUpdating, "", StateStarting, 0)
	}
}

func TestCauseNamesTheAwaitedDependency(t *testing.T) {
	c := newOneContainer(t, fsm.NewestLevel)
	c.apply(fsm.PutService{Spec: appspec.Spec{Name: "db", Image: "db:1", Private: true}.WithDefaults()})
	c.apply(fsm.PutService{Spec: appspec.Spec{Name: "app", Image: "app:1", Private: true, DependsOn: map[string]string{"db": appspec.ConditionHealthy}}.WithDefaults()})
	c.expect(0, StateUpdating, "waiting for db to be healthy", StateHealthy, 0)
}

func TestFailingContainerIsNamed(t *testing.T) {
	c := newOneContainer(t, fsm.ResilienceLevel)
	c.apply(fsm.ReportFailing{Row: c.row(), Node: "n2", Failing: true})
	const cause = "web/1: passes its health check, but fails the requests from node n2"
	c.expect(0, StateUnhealthy, cause, StateUnhealthy, 0)

	c.apply(fsm.ReportFailing{Row: c.row(), Node: "n2"})
	c.expect(0, StateHealthy, "", StateHealthy, 0)
}

func TestCleanExitIsACrashOnlyIfItRepeatsAtOnce(t *testing.T) {
	c := newOneContainer(t, fsm.ResilienceLevel)
	exit := func() {
		c.apply(fsm.Observe{Node: "n1", Service: "web", Number: 1, Generation: c.row().Generation,
			Phase: fsm.Stopped, Reason: "exit code 0", Code: fsm.CauseExitZero})
	}

	for restarts := range 4 {
		c.v.Stamp += c.v.Services[0].StableFor()
		exit()
		c.expect(0, StateUpdating, "", StateStarting, restarts)

		c.apply(fsm.Relaunch{Row: c.row(), Node: "n1", Port: 8000, Failures: 1})
		c.expect(0, StateUpdating, "", StatePending, restarts+1)

		c.becomeHealthy()
		c.expect(0, StateHealthy, "", StateHealthy, restarts+1)
	}

	exit()
	c.expect(0, StateCrashing, "web/1: exit code 0", StateCrashing, 4)
}

func TestRestartOfUnhealthyContainerIsNoUpdate(t *testing.T) {
	c := newOneContainer(t, fsm.ResilienceLevel)
	c.apply(fsm.MarkUnhealthy{Row: c.row(), InRotation: true, Reason: "GET / returned 503"})
	c.expect(0, StateUnhealthy, "web/1: GET / returned 503", StateUnhealthy, 0)

	c.apply(fsm.RestartUnhealthy{Row: c.row(), Reason: "unhealthy for 30s"})
	c.apply(fsm.Stop{Row: c.row(), Reason: "drained"})
	c.expect(0, StateUnhealthy, "web/1: unhealthy for 30s", StateStopping, 1)
}
