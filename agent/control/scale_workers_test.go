package control

import (
	"maps"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

func workersSpec() appspec.Spec {
	scale := appspec.Scale{Min: 2, Max: 10, Workers: 4}
	return appspec.Spec{Name: "acts", Image: "acts:1", Scale: scale,
		Timeout: appspec.Duration(time.Hour)}.WithDefaults()
}

// reportConcurrency reports a mean of concurrent requests for each second of span.
func (c *fakeCluster) reportConcurrency(requests uint64, span time.Duration) {
	for range span / time.Second {
		seq := uint64(nowMillis())
		c.mustPropose(fsm.TakeTurns{Service: "acts", Node: "a", Epoch: 1, Seq: seq, Busy: requests * 1000})
		time.Sleep(time.Second)
	}
}

func TestWorkersFollowTheLoadUnderAnyLeader(t *testing.T) {
	withRolledOutService(t, workersSpec(), func(c *fakeCluster, elect func(string)) {
		c.reportConcurrency(4, time.Minute)
		c.waitUntil(time.Second, "4 + 3 workers fit into two containers", healthyRows(2))

		c.reportConcurrency(16, 15*time.Second)
		elect("b")
		c.reportConcurrency(16, 15*time.Second)
		c.waitUntil(2*time.Second, "16 + 6 workers need six containers", healthyRows(6))

		elect("c")
		c.holdsFor(295*time.Second, "the cooldown", healthyRows(6))
		c.waitUntil(time.Minute, "scale.min", healthyRows(2))
	})
}

func TestScalingIsExplained(t *testing.T) {
	const now = 1000_500
	concurrent := func(requests uint64, age int64) func(*fsm.Service) {
		return func(sv *fsm.Service) { sv.Buckets = []fsm.Bucket{{Second: 999 - age, Busy: requests * 30_000}} }
	}

	for want, edit := range map[string]func(*fsm.Service){
		"The load of the last 30s (16 concurrent requests, at 4 workers per container) needs 6 containers.": concurrent(16, 0),

		"needs 1 container, but scale.min is 2.":             concurrent(1, 0),
		"needs 29 containers, but scale.max is 10.":          concurrent(100, 0),
		"needs 1 container, but 6 stay for 5m after a peak.": concurrent(16, 60),

		"scaled to 3 containers by hand":                func(sv *fsm.Service) { sv.Manual = 3 },
		"(0 requests under /api/, at 20 per container)": func(sv *fsm.Service) { sv.Spec = testSpec(1) },
		"(2 CPUs in use, at 0.5 per container) needs 5 containers.": func(sv *fsm.Service) {
			sv.Spec.Scale.CPU = 50
			sv.Buckets = []fsm.Bucket{{Second: 999, Busy: 30_000, Worked: 60_000}}
		},
	} {
		sv := fsm.Service{Name: "acts", Spec: workersSpec()}
		edit(&sv)

		if got := ExplainScale(&fsm.State{}, sv, now); !strings.Contains(got, want) {
			t.Errorf("explanation = %q, want %q", got, want)
		}
	}
}

func hasImages(want map[string]int) func(*fsm.State) bool {
	return func(v *fsm.State) bool {
		got := map[string]int{}
		for _, row := range v.Rows("acts") {
			got[row.Image]++
		}
		return maps.Equal(got, want)
	}
}

func TestScalingDuringBrokenUpdate(t *testing.T) {
	for name, x := range map[string]struct {
		level, oldMax    int
		wantOld, wantNew int
	}{
		"adds the last good version": {fsm.ResilienceLevel, 10, 6, 1},
		"up to its own scale.max":    {fsm.ResilienceLevel, 4, 4, 3},
		"not beside older nodes":     {fsm.ResilienceLevel - 1, 10, 2, 5},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newFakeClusterAt(t, x.level, "a")
				defer c.startRunners(&fakeRunner{c: c, node: "a", broken: []string{"acts:2"}})()
				_, stop := c.startLeader("a")
				defer stop()

				spec := testSpec(2)
				spec.Scale.Max = x.oldMax
				spec.Rollout.HealthyWithin = appspec.Duration(20 * time.Minute)
				c.mustPropose(fsm.PutService{Spec: spec})
				time.Sleep(time.Minute)

				spec.Image, spec.Scale.Max = "acts:2", 10
				c.mustPropose(fsm.PutService{Spec: spec})
				c.waitUntil(time.Minute, "a stand-in", hasImages(map[string]int{"acts:1": 2, "acts:2": 1}))

				c.reportRequests(new(uint64), 100)
				scaled := hasImages(map[string]int{"acts:1": x.wantOld, "acts:2": x.wantNew})
				c.waitUntil(5*time.Second, "six containers and the stand-in", scaled)
				c.holdsFor(30*time.Second, "no more", scaled)

				spec.Image = "acts:3"
				c.mustPropose(fsm.PutService{Spec: spec})
				c.waitUntil(2*time.Minute, "a fix replaces all", hasImages(map[string]int{"acts:3": 6}))
			})
		})
	}
}

func TestScalingDownWaitsForALongRequest(t *testing.T) {
	const soon = 30 * time.Second
	for name, x := range map[string]struct {
		after2Minutes func(*fakeCluster)
		wantStopIn    time.Duration
	}{
		"it never ends": {func(*fakeCluster) {}, 8*time.Minute + soon/2},
		"it ends":       {func(c *fakeCluster) { c.locked(func() { clear(c.inFlight) }) }, soon},
		"scaling up":    {func(c *fakeCluster) { c.reportConcurrency(200, time.Second) }, soon},
		"stop":          {func(c *fakeCluster) { c.mustPropose(fsm.StopService{Service: "acts", Stopped: true}) }, soon},
		"an update": {func(c *fakeCluster) {
			spec := workersSpec()
			spec.Image = "acts:2"
			c.mustPropose(fsm.PutService{Spec: spec})
		}, soon},
		"its node is drained": {func(c *fakeCluster) {
			c.mustPropose(fsm.DrainNode{ID: mustRow(c.t, c, 3).Node, Deadline: nowMillis() + time.Hour.Milliseconds()})
		}, soon},
	} {
		t.Run(name, func(t *testing.T) {
			withRolledOutService(t, workersSpec(), func(c *fakeCluster, elect func(string)) {
				third := rowKey{"acts", 3, 1}
				c.reportConcurrency(6, 30*time.Second)
				c.locked(func() { c.inFlight["b"] = map[rowKey]int{third: 1} })

				drains := func(v *fsm.State) bool {
					row, _ := v.Container("acts", 3)
					return row.Desired == fsm.Draining
				}
				c.waitUntil(6*time.Minute, "scaled down", drains)
				elect("b")
				c.holdsFor(2*time.Minute, "the request goes on", drains)

				x.after2Minutes(c)
				took := c.waitUntil(x.wantStopIn, "stopped", func(v *fsm.State) bool { return !drains(v) })
				if took < x.wantStopIn-soon {
					c.t.Errorf("stopped after %s, want about %s", took, x.wantStopIn)
				}
			})
		})
	}
}

func TestNewTargetAndRebalancingWaitForLongRequests(t *testing.T) {
	withRolledOutService(t, workersSpec(), func(c *fakeCluster, _ func(string)) {
		c.reportConcurrency(6, 30*time.Second)
		c.locked(func() { c.inFlight["b"] = map[rowKey]int{{"acts", 1, 1}: 1, {"acts", 3, 1}: 1} })

		spec := workersSpec()
		spec.Scale.Workers = 50
		c.mustPropose(fsm.PutService{Spec: spec})
		time.Sleep(5 * time.Second)

		move := fsm.Renew{Row: mustRow(c.t, c, 1).Row(), Node: "c", Build: 1, Deadline: nowMillis() + 30_000}
		c.mustPropose(move)

		c.holdsFor(5*time.Minute, "both requests go on", func(*fsm.State) bool {
			return mustRow(c.t, c, 1).Desired == fsm.Draining && mustRow(c.t, c, 3).Desired == fsm.Draining
		})
	})
}
