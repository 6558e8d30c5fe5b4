package control

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

// reportRequests reports n requests served by node a.
func (c *fakeCluster) reportRequests(seq *uint64, n uint64) {
	*seq++
	c.mustPropose(fsm.TakeTurns{Service: "acts", Node: "a", Epoch: 1, Seq: *seq, Count: 1, Served: n})
}

// This is the example of the original orchestrator: a burst of 20 requests gives 2 containers
// within seconds, still 2 after 141 s, and 1 within 5 minutes.
func TestAutoscalingByRequestCount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t, "a")
		defer c.startDefaultRunners("a")()
		_, stop := c.startLeader("a")
		defer stop()
		c.mustPropose(fsm.PutService{Spec: testSpec(1)})
		c.waitUntil(time.Second, "one", healthyRows(1))
		var seq uint64
		c.reportRequests(&seq, 19)
		c.holdsFor(5*time.Minute, "19 requests need one container", healthyRows(1))
		startedAt := time.Now()
		c.reportRequests(&seq, 20)
		c.waitUntil(2*time.Second, "two", healthyRows(2))
		c.holdsFor(141*time.Second, "still two", healthyRows(2))
		p := Upcoming(c.View(), nowMillis(), nil)
		if len(p) != 1 || p[0].What != "scale acts from 2 to 1" {
			t.Errorf("pending: %+v", p)
		}
		due := time.Duration(p[0].DueMS) * time.Millisecond
		took := c.waitUntil(5*time.Minute, "one", healthyRows(1))
		if d := due - took; d > 2*time.Second || d < -2*time.Second {
			t.Errorf("scale-down was announced in %s, but happened in %s", due, took)
		}
		if all := time.Since(startedAt); all > 4*time.Minute+5*time.Second || all < 4*time.Minute-5*time.Second {
			t.Errorf("scaled down after %s, want about 4m", all)
		}
		if r := c.View().Rows("acts"); len(r) == 2 && r[1].Desired == fsm.Running {
			t.Error("the row with the highest port stays")
		}
	})
}

func TestScaleJumpsToDesiredCount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t, "a", "b")
		defer c.startDefaultRunners("a", "b")()
		_, stop := c.startLeader("a")
		defer stop()
		c.mustPropose(fsm.PutService{Spec: testSpec(1)})
		c.waitUntil(time.Second, "one", healthyRows(1))
		var seq uint64
		c.reportRequests(&seq, 1_000_000)
		c.waitUntil(2*time.Second, "the maximum", healthyRows(10))
		const want = "from 1 to 10 containers: 1000000 requests in 2m, 20 per container"
		if !slices.ContainsFunc(c.View().Events, func(e fsm.Event) bool { return e.Kind == "scaled" && e.Reason == want }) {
			t.Errorf("events = %+v, want one that it scaled %s", c.View().Events, want)
		}
		c.mustPropose(fsm.ManualScale{Service: "acts", Count: 4})
		c.waitUntil(time.Second, "manual scaling is immediate, highest ports first", func(v *fsm.State) bool {
			rows := v.Rows("acts")
			return len(rows) == 4 && rows[3].Port == 8003
		})
		c.mustPropose(fsm.ManualScale{Service: "acts"})
		c.waitUntil(time.Second, "auto again", healthyRows(10))
		if r := mustRow(t, c, 10); r.Port != 8009 {
			t.Errorf("last row %+v", r)
		}
		c.mustPropose(fsm.RemoveService{Name: "acts"})
		c.waitUntil(2*time.Second, "removed", func(v *fsm.State) bool { return len(v.Services) == 0 && len(v.Containers) == 0 })
	})
}

// Concurrent requests and CPU use each call for containers, and the highest count wins.
func TestAutoscalingByConcurrencyAndCPU(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t, "a")
		defer c.startDefaultRunners("a")()
		_, stop := c.startLeader("a")
		defer stop()
		sp := appspec.Spec{Name: "acts", Image: "acts:1", Scale: appspec.Scale{InFlight: 4, CPU: 25},
			Resources: appspec.Resources{CPUs: 2}}.WithDefaults()
		c.mustPropose(fsm.PutService{Spec: sp})
		c.waitUntil(time.Second, "one", healthyRows(1))
		seq := uint64(0)
		load := func(span time.Duration, requests, busy, worked uint64) {
			for range span / time.Second {
				seq++
				c.mustPropose(fsm.TakeTurns{Service: "acts", Node: "a", Epoch: 1, Seq: seq, Served: requests, Busy: busy, Worked: worked})
				time.Sleep(time.Second)
			}
		}
		load(time.Minute, 1000, 3900, 400)
		c.waitUntil(2*time.Second, "many short requests need one container", healthyRows(1))
		load(time.Minute, 1, 9000, 400)
		c.waitUntil(2*time.Second, "9 concurrent requests", healthyRows(3))
		if d, _ := c.View().Service("acts"); d.Decision.Reason == "" ||
			!strings.Contains(d.Decision.Reason, "concurrent requests in 30s, 4 per container") {
			t.Errorf("reason %q", d.Decision.Reason)
		}
		load(time.Minute, 1, 9000, 2100)
		c.waitUntil(2*time.Second, "2.1 CPUs", healthyRows(5))
		c.waitUntil(4*time.Minute, "no load", healthyRows(1))
	})
}

// scaleDecisions runs a fixed load with leader changes at the given times, and returns the scaling
// decisions.
func scaleDecisions(t *testing.T, gap time.Duration, changes ...time.Duration) (out []string) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t, "a", "b", "c")
		defer c.startDefaultRunners("a", "b", "c")()
		_, stop := c.startLeader("a")
		c.mustPropose(fsm.PutService{Spec: testSpec(1)})
		c.waitUntil(time.Second, "one", healthyRows(1))
		startedAt, names := time.Now(), []string{"b", "c", "a"}
		var seq uint64
		for i := 0; time.Since(startedAt) < 7*time.Minute; i++ {
			if len(changes) > 0 && time.Since(startedAt) >= changes[0] {
				stop()
				time.Sleep(gap)
				_, stop = c.startLeader(names[i%3])
				changes = changes[1:]
			}
			if i < 1200 && i%3 == 0 {
				c.reportRequests(&seq, uint64(1+(i/100)%7))
			}
			time.Sleep(time.Duration(i+1)*99*time.Millisecond - time.Since(startedAt))
		}
		stop()
		for _, cmd := range c.commands() {
			if d, ok := cmd.(fsm.Decide); ok {
				out = append(out, fmt.Sprintf("%d of %d at %d", d.Decision.Desired, d.Decision.Requests, d.Decision.At/1000))
			}
		}
	})
	return out
}

func TestScaleSequenceSurvivesChangeOfLeader(t *testing.T) {
	want := scaleDecisions(t, 0)
	if len(want) < 10 {
		t.Fatalf("the load causes too few decisions: %v", want)
	}
	for _, got := range [][]string{
		scaleDecisions(t, 0, 10*time.Second),
		scaleDecisions(t, 50*time.Millisecond, 3*time.Second, 20*time.Second, 61300*time.Millisecond, 200*time.Second, 300*time.Second),
	} {
		if !slices.Equal(got, want) {
			t.Errorf("with a change of leader\n%v\nwithout\n%v", got, want)
		}
	}
}

func TestDecideReplicas(t *testing.T) {
	sp := testSpec(1)
	sp.Scale.Window, sp.Scale.Cooldown = appspec.Duration(10*time.Second), appspec.Duration(5*time.Second)
	at := func(b ...fsm.Bucket) fsm.Service { return fsm.Service{Name: "acts", Spec: sp, Buckets: b} }
	manual := at(fsm.Bucket{Second: 99, Count: 500})
	manual.Manual = 3
	gone := at(fsm.Bucket{Second: 99, Count: 500})
	gone.Removing = true
	for name, tc := range map[string]struct {
		sv       fsm.Service
		desired  int
		requests uint64
	}{
		"none":                          {at(), 1, 0},
		"nineteen":                      {at(fsm.Bucket{Second: 99, Count: 19}), 1, 19},
		"twenty":                        {at(fsm.Bucket{Second: 99, Count: 20}), 2, 20},
		"this second is not over":       {at(fsm.Bucket{Second: 100, Count: 500}), 1, 0},
		"first second of the window":    {at(fsm.Bucket{Second: 90, Count: 20}), 2, 20},
		"out of the window, cooling":    {at(fsm.Bucket{Second: 89, Count: 20}), 2, 0},
		"last second of the cooldown":   {at(fsm.Bucket{Second: 86, Count: 20}), 2, 0},
		"cooled down":                   {at(fsm.Bucket{Second: 85, Count: 20}), 1, 0},
		"two halves, never in a window": {at(fsm.Bucket{Second: 86, Count: 19}, fsm.Bucket{Second: 97, Count: 19}), 1, 19},
		"two halves, once in a window":  {at(fsm.Bucket{Second: 87, Count: 19}, fsm.Bucket{Second: 96, Count: 1}), 2, 1},
		"maximum":                       {at(fsm.Bucket{Second: 99, Count: 1 << 60}), 10, 1 << 60},
		"manual":                        {manual, 3, 500},
		"removing":                      {gone, 0, 0},
	} {
		d := decideReplicas(tc.sv, 100_500)
		if d.Desired != tc.desired || d.Requests != tc.requests || d.Reason == "" {
			t.Errorf("%s: %+v", name, d)
		}
	}
}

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

func TestAutoscalingStopsAtTheShareOfAProjectWithAScopedUser(t *testing.T) {
	const now = 1_000_000
	spec := appspec.Spec{Name: "web", Project: "stage", Scale: appspec.Scale{Min: 1, Max: 500}}.WithDefaults()
	busy := fsm.Service{Name: "web", Spec: spec, Buckets: []fsm.Bucket{{Second: now/1000 - 1, Count: 1e6}}}
	for scope, want := range map[fsm.UserScope]int{"stage": 250, "previews:stage": 500, "": 500} {
		v := &fsm.State{Services: []fsm.Service{busy}, Trust: fsm.Trust{Users: []fsm.User{{Name: "ci",
			Role: fsm.RoleDeploy, Projects: scope}}}}
		plan := planScale(v, now)
		if len(plan) != 1 || plan[0].Command.(fsm.Decide).Decision.Desired != want {
			t.Fatalf("scope %q: plan = %+v, want %d containers", scope, plan, want)
		}
		if v.Services[0].Decision.Desired = want; len(planScale(v, now)) > 0 {
			t.Errorf("scope %q: second plan = %+v, want no action", scope, planScale(v, now))
		}
	}
}
