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
