package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// ownTimeKey is the attribute by which a test that has waited for others says how long it took itself.
const ownTimeKey = "own-time"

// testTime is how long a test took with its subtests.
type testTime struct {
	stage, pkg, name string
	elapsed          time.Duration
}

// testTimes returns the tests of the reports, the slowest first.
func testTimes(reports []report) (tests []testTime, err error) {
	for _, r := range reports {
		times, err := timesByTest(r.events)
		if err != nil {
			return nil, fmt.Errorf("read the times of %s: %w", r.stage, err)
		}
		for id, elapsed := range withSubtests(times) {
			tests = append(tests, testTime{r.stage, id.pkg, id.name, elapsed})
		}
	}

	slices.SortFunc(tests, func(a, b testTime) int {
		return cmp.Or(cmp.Compare(b.elapsed, a.elapsed), cmp.Compare(a.name, b.name))
	})
	return tests, nil
}

type testID struct{ pkg, name string }

func timesByTest(events []testEvent) (times map[testID]time.Duration, err error) {
	times = map[testID]time.Duration{}
	for _, e := range events {
		id := testID{e.Package, e.Test}
		if _, known := times[id]; known || e.Test == "" {
			continue
		}
		switch {
		case e.Action == "attr" && e.Key == ownTimeKey:
			if times[id], err = time.ParseDuration(e.Value); err != nil {
				return nil, err
			}
		case e.Action == "pass" || e.Action == "fail":
			times[id] = time.Duration(e.Elapsed * float64(time.Second))
		}
	}
	return times, nil
}

// withSubtests returns the top-level tests. The time that Go reports for one leaves out its parallel subtests, so
// it counts as at least as slow as its slowest subtest.
func withSubtests(times map[testID]time.Duration) map[testID]time.Duration {
	top := map[testID]time.Duration{}
	for id, elapsed := range times {
		id.name, _, _ = strings.Cut(id.name, "/")
		top[id] = max(top[id], elapsed)
	}
	return top
}
