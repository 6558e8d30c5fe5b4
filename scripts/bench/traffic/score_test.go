package main

import (
	"slices"
	"testing"
	"time"

	"orch/scripts/testkit/testcluster"
)

func TestScoreCountsQuickRequestsOfItsPhase(t *testing.T) {
	const s = time.Second
	period, _ := findPhase([]phase{{unscored, 1, 10 * s}, {scored, 1, 10 * s}}, scored)
	samples := []sample{
		{at: 1 * s},
		{at: 9 * s, took: 2 * s, served: true}, // counts only for the throughput
		{at: 10 * s, took: s / 10, served: true},
		{at: 11 * s, took: s, served: true, lag: s / 5},
		{at: 12 * s, took: 3 * s, served: true, slow: true}, // counts only for the throughput
		{at: 13 * s, took: s / 100},
		{at: 19 * s, took: 2 * s, served: true}, // ends too late for the throughput
		{at: 20 * s},
	}

	want := score{sent: 4, failed: 1, suffered: 2, median: s, p99: never, lag: s / 5, throughput: 0.4}
	if got := scoreSamples(samples, period); got != want {
		t.Errorf("score = %+v, want %+v", got, want)
	}
}

func TestCollapsedServiceHasNoMedian(t *testing.T) {
	want := score{sent: 1, failed: 1, suffered: 1, median: never, p99: never}
	if got := scoreSamples([]sample{{took: clientTimeout}}, window{0, time.Minute}); got != want {
		t.Errorf("score = %+v, want %+v", got, want)
	}
}

func TestTimeUntilNormal(t *testing.T) {
	for name, c := range map[string]struct {
		failures map[int]int // of the 20 requests in each second
		want     time.Duration
	}{
		"only at the peak": {map[int]int{9: 20}, 0},
		"backlog":          {map[int]int{10: 20, 11: 3}, 2 * time.Second},
		"stray failure":    {map[int]int{10: 20, 28: 1}, time.Second},
		"relapse":          {map[int]int{10: 20, 21: 20}, 12 * time.Second},
		"near the end":     {map[int]int{25: 20}, never},
	} {
		var samples []sample
		for i := range 30 * 20 {
			samples = append(samples, sample{at: time.Duration(i) * time.Second / 20, served: i%20 >= c.failures[i/20]})
		}

		if got := timeUntilNormal(samples, window{10 * time.Second, 30 * time.Second}); got != c.want {
			t.Errorf("%s: normal after %s, want %s", name, got, c.want)
		}
	}
}

func TestTimeUntilLastFailure(t *testing.T) {
	const s = time.Second
	for name, c := range map[string]struct {
		samples []sample
		want    time.Duration
	}{
		"only in the outage": {[]sample{{at: 9 * s}, {at: 12 * s, served: true}}, 0},
		"after the return":   {[]sample{{at: 9 * s}, {at: 12 * s}}, 2 * s},
		"late timeout":       {[]sample{{at: 9 * s, took: 10 * s}, {at: 12 * s}}, 9 * s},
		"near the end":       {[]sample{{at: 26 * s}}, never},
	} {
		if got := timeUntilLastFailure(c.samples, window{10 * s, 30 * s}); got != c.want {
			t.Errorf("%s: last failure after %s, want %s", name, got, c.want)
		}
	}
}

func TestStandInsCountAsStartedButNotAsReplaced(t *testing.T) {
	first := testcluster.Row{Addr: "a", Generation: 1}
	relaunched := testcluster.Row{Addr: "a", Generation: 2}
	standIn := testcluster.Row{Addr: "b", Generation: 1}

	got := countChanges([][]testcluster.Row{{first}, {first, standIn}, {first}, {first, standIn}, {relaunched}})
	want := containerChanges{started: 3, replaced: 1}
	if got != want {
		t.Errorf("changes = %+v, want %+v", got, want)
	}
}

func TestEachUnhealthyContainerCountsOnce(t *testing.T) {
	healthy := testcluster.Row{Addr: "a", Status: true}
	unhealthy := testcluster.Row{Addr: "a"}
	other := testcluster.Row{Addr: "b", Status: true}
	starting := testcluster.Row{Addr: "c"}

	history := [][]testcluster.Row{{healthy, other}, {unhealthy, other}, {unhealthy, other, starting}, {healthy, other}}
	if got := countUnhealthy(history); got != 1 {
		t.Errorf("%d unhealthy containers, want 1", got)
	}
}

func TestPagesAndFilesAreScoredApart(t *testing.T) {
	const s = time.Second
	pages := []sample{{at: s}, {at: calmTime}, {at: calmTime, took: 2 * s, served: true}}
	file := sample{at: calmTime, took: s / 100, served: true, file: true}

	for _, c := range []struct {
		samples []sample
		want    []string
	}{
		{pages, []string{"1 of 2", "-", "2s", "-"}},
		{append(pages, file), []string{"1 of 2", "0 of 1", "2s", "10ms"}},
	} {
		tr := trial{benchCase: callsItselfCase(), samples: c.samples}
		if got := tr.dependencyCells(); !slices.Equal(got, c.want) {
			t.Errorf("cells = %q, want %q", got, c.want)
		}
	}
}

func TestSchedulesAreRepeatableAndKeepTheirRates(t *testing.T) {
	for _, c := range allCases {
		samples := schedule(c, 1)
		if !slices.Equal(samples, schedule(c, 1)) || slices.Equal(samples, schedule(c, 2)) {
			t.Errorf("%s: the seed does not determine the schedule", c.name)
		}
		if _, ok := findPhase(c.phases, scored); !ok {
			t.Errorf("%s has no scored phase", c.name)
		}

		want := 0.0
		for _, p := range c.phases {
			want += p.rate * p.length.Seconds()
		}
		if got := float64(len(samples)); got < 0.8*want || got > 1.2*want {
			t.Errorf("%s: %.0f requests, want about %.0f", c.name, got, want)
		}
	}
}

func TestScalingIsScoredWithinItsPhase(t *testing.T) {
	const s = time.Second
	period := window{10 * s, 20 * s}

	samples := []sample{
		{at: 9 * s},
		{at: 10 * s},
		{at: 11 * s, took: s + delayLimit, served: true},
		{at: 12 * s, took: 2 * s, served: true},
	}
	if got := countLate(samples, period, s); got != 2 {
		t.Errorf("%d late requests, want 2", got)
	}

	counts := []containerCount{{0, 9}, {5 * s, 2}, {14 * s, 5}, {21 * s, 1}}
	if got, want := sumContainers(counts, period), (containerUsage{4*2 + 6*5, 2, 5}); got != want {
		t.Errorf("usage = %+v, want %+v", got, want)
	}
}
