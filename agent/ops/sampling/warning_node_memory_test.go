package sampling

import (
	"context"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"orch/agent/api/stats"
	"orch/fsm"
)

func machineWith(totalMiB, availableMiB float32) stats.Resources {
	return stats.Resources{
		Capacity: stats.Usage{Memory: totalMiB * (1 << 20)},
		Machine:  stats.Usage{Memory: (totalMiB - availableMiB) * (1 << 20)},
	}
}

func TestLowMemoryWarningIgnoresSpikesAndDoesNotFlap(t *testing.T) {
	checks := func(n int, availableMiB ...float32) []float32 { return slices.Repeat(availableMiB, n) }
	for name, c := range map[string]struct {
		totalMiB     float32
		availableMiB []float32
		wantChanges  int
	}{
		"well used":            {1000, checks(100, 120), 0},
		"large machine":        {64000, checks(100, 3000), 0},
		"spikes":               {1000, checks(10, append(checks(9, 20), 500)...), 0},
		"low":                  {1000, checks(10, 20), 1},
		"around the threshold": {1000, checks(5, slices.Concat(checks(20, 90), checks(20, 120))...), 1},
		"freed for a moment":   {1000, checks(5, slices.Concat(checks(20, 20), checks(9, 600))...), 1},
		"recovered":            {1000, slices.Concat(checks(10, 20), checks(10, 200)), 2},
	} {
		var memory nodeMemory
		var changes, before int
		for _, available := range c.availableMiB {
			now := len(memory.check("n1", machineWith(c.totalMiB, available)))
			if now != before {
				changes++
			}
			before = now
		}

		if changes != c.wantChanges {
			t.Errorf("%s: the warning began or ended %d times, want %d", name, changes, c.wantChanges)
		}
	}
}

func TestLowMemoryWarningNamesOnlyItsService(t *testing.T) {
	for _, c := range []struct {
		usedMiB                 map[string]float32
		service, reason, advice string
	}{
		{map[string]float32{"db": 700, "web": 100}, "db", "its largest container, db/1, uses 700MiB", "stats db"},
		{map[string]float32{"db": 30, "web": 40}, "web", "its largest container, web/1, uses only 40MiB", "ps aux"},
		{map[string]float32{"db": 0}, "", "its containers could not be measured", "ps aux"},
		{nil, "", "has 24MiB of 1GiB available; no service runs there", "ps aux"},
	} {
		r := machineWith(1024, 24)
		r.Containers = map[stats.Container]stats.Usage{}
		for service, used := range c.usedMiB {
			r.Containers[stats.Container{Service: service, Number: 1}] = stats.Usage{Memory: used * (1 << 20)}
		}

		w := lowMemoryWarning("n1", r)

		if w.Service != c.service || !strings.HasSuffix(w.Reason, c.reason) || !strings.Contains(w.Advice, c.advice) {
			t.Errorf("warning = %+v, want service %q, with %q and %q", w, c.service, c.reason, c.advice)
		}
		for service := range c.usedMiB {
			if service != w.Service && strings.Contains(w.Reason+w.Advice, service) {
				t.Errorf("warning = %+v, which would show %s to a user of another project", w, service)
			}
		}
	}
}

func TestLowMemoryWarningOutlastsARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		file := filepath.Join(t.TempDir(), "memory.json")
		for i, step := range []struct {
			resources stats.Resources
			minutes   time.Duration
			want      int
		}{
			{machineWith(1024, 24), 6, 1},
			{machineWith(1024, 24), 1, 1},
			{stats.Resources{}, 10, 1},
			{machineWith(1024, 500), 6, 0},
			{machineWith(1024, 24), 1, 0},
		} {
			checker := &MemoryChecker{
				Self: "n1", File: file, View: func() *fsm.State { return &fsm.State{} },
				Resources: func() stats.Resources { return step.resources },
			}
			ctx, cancel := context.WithTimeout(t.Context(), step.minutes*time.Minute)
			checker.Run(ctx)
			cancel()

			if got := checker.Warnings(); len(got) != step.want {
				t.Errorf("step %d: warnings = %+v, want %d", i, got, step.want)
			}
		}
	})
}
