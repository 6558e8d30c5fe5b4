package fsm

import (
	"math/rand/v2"
	"testing"

	"orch/fsm/appspec"
)

func comparisonOf(failures, requests, oldFailures, oldRequests int64) Comparison {
	return CompareWindow(ResponseCounts{Requests: requests, Failures: failures}, ResponseCounts{Requests: oldRequests, Failures: oldFailures})
}

func TestComparisonVerdicts(t *testing.T) {
	for name, c := range map[string]struct {
		responses       Comparison
		limit           appspec.Percent
		exceeds, tooFew bool
	}{
		"above the limit":         {comparisonOf(14, 200, 0, 1800), "5%", true, false},
		"at the limit":            {comparisonOf(14, 200, 0, 1800), "7%", false, false},
		"no limit":                {comparisonOf(200, 200, 0, 1800), "", false, false},
		"zero and a small excess": {comparisonOf(50, 50000, 0, 50000), "0%", true, false},
		"zero and one failure":    {comparisonOf(1, 200, 0, 200), "0%", false, true},
		"zero and no failure":     {comparisonOf(0, 200, 0, 200), "0%", false, false},
		"few requests":            {comparisonOf(19, 19, 0, 1800), "5%", false, true},
		"no old version":          {comparisonOf(500, 500, 0, 0), "5%", false, true},
		"better than before":      {comparisonOf(100, 500, 400, 500), "5%", false, false},
		"worse than a bad one":    {comparisonOf(400, 500, 250, 500), "5%", true, false},
		"a late outage of both":   {comparisonOf(0, 100, 0, 900).Add(comparisonOf(900, 900, 100, 100)), "0%", false, false},
	} {
		if exceeds, tooFew := c.responses.Exceeds(c.limit), c.responses.TooFew(c.limit); exceeds != c.exceeds || tooFew != c.tooFew {
			t.Errorf("%s: Exceeds = %v and TooFew = %v, want %v and %v", name, exceeds, tooFew, c.exceeds, c.tooFew)
		}
	}
}

// simulateRollout reports whether an update is rolled back. In 60 windows, the new version's share
// of the traffic grows from 10% to 90%, and the verdict is evaluated after each.
func simulateRollout(rng *rand.Rand, perWindow int, limit appspec.Percent, excess float64, errorRate func(window int) float64) bool {
	var total Comparison
	for window := range 60 {
		var updated, old ResponseCounts
		for range perWindow {
			version, rate := &old, errorRate(window)
			if rng.Float64() < 0.1+0.8*float64(window)/59 {
				version, rate = &updated, rate+excess
			}
			if version.Requests++; rng.Float64() < rate {
				version.Failures++
			}
		}
		if total = total.Add(CompareWindow(updated, old)); total.Exceeds(limit) {
			return true
		}
	}
	return false
}

func TestSimulatedRollouts(t *testing.T) {
	const runs = 1000
	constant := func(rate float64) func(int) float64 { return func(int) float64 { return rate } }
	for _, c := range []struct {
		name      string
		limit     appspec.Percent
		excess    float64
		errorRate func(int) float64
		min, max  int // rollbacks, with 50 requests in a window
	}{
		{"both fail 1%", "0%", 0, constant(0.01), 0, 0},
		{"both fail 10%", "0%", 0, constant(0.1), 0, 0},
		{"both fail 50%", "0%", 0, constant(0.5), 0, 0},
		{"both fail 80% in the last third", "0%", 0, func(window int) float64 { return 0.8 * float64(window/40) }, 0, 0},
		{"new fails 2%", "5%", 0.02, constant(0), 0, 10},
		{"new fails 10%", "5%", 0.1, constant(0), runs, runs},
		{"new fails 100%", "5%", 1, constant(0), runs, runs},
	} {
		for _, perWindow := range []int{3, 50} {
			rng, rollbacks := rand.New(rand.NewPCG(1, 2)), 0
			for range runs {
				if simulateRollout(rng, perWindow, c.limit, c.excess, c.errorRate) {
					rollbacks++
				}
			}
			t.Logf("%s, %d requests in a window: %d of %d rolled back", c.name, perWindow, rollbacks, runs)
			if rollbacks > c.max || perWindow == 50 && rollbacks < c.min {
				t.Errorf("%s: %d rollbacks, want %d to %d", c.name, rollbacks, c.min, c.max)
			}
		}
	}
}
