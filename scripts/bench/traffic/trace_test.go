package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// shortTrace has two quiet minutes, a silent one and a busy one.
var shortTrace = strings.Repeat("1 ", 120) + strings.Repeat("0\r\n", 60) + strings.Repeat("3\t5\n", 30)

func writeTrace(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "day.txt")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestTraceIsReplayedUnderEachPolicy(t *testing.T) {
	cfg, err := parseFlags([]string{"-trace", writeTrace(t, shortTrace) + ":2-4"})
	if err != nil {
		t.Fatal(err)
	}
	proxies, trials := planTrials(cfg)
	if len(proxies) != 1 || len(trials) != len(allPolicies) {
		t.Fatalf("%d trials behind %d proxies, want one for each policy behind the tree", len(trials), len(proxies))
	}

	want := slices.Concat(
		slices.Repeat([]phase{{unscored, 20, traceStep}}, 12),
		slices.Repeat([]phase{{scored, 0, traceStep}}, 6),
		slices.Repeat([]phase{{scored, 80, traceStep}}, 6),
	)
	for _, got := range trials {
		if !slices.Equal(got.phases, want) || got.source != "day.txt:2-4 times 20" {
			t.Errorf("%s: %s has the phases %v, want %v", got.name, got.source, got.phases, want)
		}
		if sent := got.score().sent; sent < 4500 || sent > 5100 {
			t.Errorf("%s: %d scored requests, want about 4800", got.name, sent)
		}
	}
}

func TestBadTracesAreRefused(t *testing.T) {
	for _, c := range []struct{ text, minutes, want string }{
		{shortTrace, "", "such as day.txt:60-80"},
		{shortTrace, ":0-4", "after the first 2"},
		{shortTrace, ":2-5", "the file's 4 minutes"},
		{shortTrace, ":4-2", "expected a range"},
		{shortTrace, ":2-3", "no requests"},
		{"1 2\n3 -4", ":2-4", `line 2: expected the requests of a second, such as 12, got "-4"`},
	} {
		_, err := readTrace(writeTrace(t, c.text) + c.minutes)
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("error = %v, want %q", err, c.want)
		}
	}
}

func TestModelFindsTheCheapestSettingsThatSuffice(t *testing.T) {
	// 50 requests a second need seven containers that serve eight each.
	m := queueModel{period: window{3 * time.Minute, 10 * time.Minute}, spacing: time.Second / 8}
	for at := time.Duration(0); at < m.period.to; at += time.Second / 50 {
		m.samples = append(m.samples, sample{at: at})
	}
	if count, target := m.bestCount(), m.bestTarget(); count != 7 || target != 960 {
		t.Errorf("count = %d and target = %d, want 7 and a container's capacity of 960", count, target)
	}

	// After a minute, the window has only half of the requests.
	m.period.from = time.Minute + modelStartTime
	if target := m.bestTarget(); target < 500 || target > 600 {
		t.Errorf("target in a rise = %d, want a little over 3000 / 6", target)
	}
}

func FuzzTrace(f *testing.F) {
	for _, text := range []string{shortTrace, "", "\ufeff1", "1.5", "99999999999999999999"} {
		f.Add(text, 2, 4)
	}
	f.Fuzz(func(t *testing.T, text string, from, to int) {
		counts, err := parseCounts(text)
		if err != nil {
			return
		}
		phases, _, err := replayPhases(counts, from, to)
		if err != nil {
			return
		}

		period, _ := findPhase(phases, scored)
		if period.to-period.from != time.Duration(to-from)*time.Minute {
			t.Errorf("minutes %d-%d are scored as %v", from, to, period)
		}
		if peak := (benchCase{phases: phases}).peakRate(); peak != tracePeakRate {
			t.Errorf("peak rate = %v, want %v", peak, tracePeakRate)
		}
	})
}
