package main

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"
)

func costing(wall, cpu time.Duration) sample {
	return sample{wall: wall * time.Second, daemonCPU: cpu * time.Second}
}

func TestRowShowsRatioGrowthAndResult(t *testing.T) {
	small := row{size: 3, orch: costing(1, 1)}
	failed := sample{wall: time.Millisecond, err: errors.New("exit\nstatus 1")}

	for name, c := range map[string]struct {
		target        target
		orch, control sample
		want          string
	}{
		"at the target":   {half, costing(2, 10), costing(4, 0), "2.000 0.000 10.000 4.000 0.50 2.0 / 10.0 0.5x met"},
		"over the target": {same, costing(5, 1), costing(4, 0), "1.25 5.0 / 1.0 1x MISSED"},
		"no control":      {half, costing(5, 11), sample{}, "- - 5.0 / 11.0 - - CPU GROWS FASTER THAN THE SIZE"},
		"one wait":        {target{ratio: 1, wait: 10 * time.Second}, costing(12, 1), costing(2, 0), "1x + 10s met"},
		"two waits":       {target{ratio: 1, wait: 10 * time.Second}, costing(22, 1), costing(2, 0), "1x + 10s MISSED"},
		"idle":            {idle.target, costing(10, 1), sample{}, "5% core MISSED 10.0% of a core"},
		"failed command":  {same, failed, costing(4, 0), "30 - - - - - - - FAILED exit status 1"},
		"failed control":  {same, costing(1, 1), failed, "FAILED under Compose: exit status 1"},
		"failed request": {twice, sample{wall: time.Second, requests: 9, failedRequests: 1}, costing(4, 0),
			"2x MISSED 1 of 9 requests failed"},
		"lost lines": {same, sample{wall: time.Second, lines: 10, lostLines: 70},
			sample{wall: 2 * time.Second, lines: 80},
			"4.00 1.0 / 0.0 1x MISSED 10 lines/s and 70 lost, docker logs 40 and 0"},
	} {
		line, _ := row{"flat/ps", 30, c.target, c.orch, c.control}.format(small)
		if got := strings.Join(strings.Fields(line), " "); !strings.HasSuffix(got, c.want) {
			t.Errorf("%s: line = %q, want it to end with %q", name, got, c.want)
		}
	}
}

func TestSummaryHidesNoFailure(t *testing.T) {
	runs := []sample{{wall: 9, requests: 5, failedRequests: 1}, {wall: 1, requests: 5}, {wall: 2, requests: 5}}
	if got, want := summarize(runs), (sample{wall: 2, requests: 15, failedRequests: 1}); got != want {
		t.Errorf("summary = %+v, want %+v", got, want)
	}

	runs[0].err = errors.New("refused")
	if got, want := summarize(runs), (sample{err: runs[0].err}); got != want {
		t.Errorf("summary with a failed run = %+v, want %+v", got, want)
	}
}

func TestWorstGapsComeFirst(t *testing.T) {
	var out strings.Builder
	rows := &table{out: &out}
	rows.add(row{"met", 3, twice, costing(2, 1), costing(1, 0)})
	rows.add(row{"slow", 3, twice, costing(3, 1), costing(1, 0)})
	rows.add(row{"slower", 3, half, costing(1, 1), costing(1, 0)})
	rows.add(row{"failed", 3, half, sample{err: errors.New("refused")}, costing(1, 0)})
	out.Reset()

	if err := rows.printGaps(); err == nil {
		t.Error("printGaps returned no error, want one for the failed row")
	}
	var names []string
	for line := range strings.Lines(out.String()) {
		names = append(names, strings.Fields(line)[0])
	}
	if want := []string{"3", "row", "failed", "slower", "slow"}; !slices.Equal(names, want) {
		t.Errorf("the lines begin with %q, want %q", names, want)
	}
}

func TestSelectionKeepsTheChangesBeforeARow(t *testing.T) {
	c := benchCase{name: "flat", steps: []step{firstApply, unchanged, stop, start, down}}
	for patterns, want := range map[string][]string{
		"":                  {"first-apply", "unchanged-apply", "stop", "start", "down"},
		"fl/start":          {"", "", "start"},
		"/unchanged,/stop":  {"", "unchanged-apply", "stop"},
		"chain,flat/absent": nil,
	} {
		var got []string
		for _, st := range selection(strings.Split(patterns, ",")).steps(c) {
			got = append(got, st.name)
		}
		if !slices.Equal(got, want) {
			t.Errorf("-case %q runs %q, want %q", patterns, got, want)
		}
	}

	if _, err := parseFlags([]string{"-case", "flat,flat/absent"}); err == nil {
		t.Error("a pattern that selects nothing was accepted, want an error")
	}
}
