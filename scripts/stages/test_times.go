package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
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

// testEvent is a line of 'go test -json'.
type testEvent struct {
	Action, Package, Test string
	Elapsed               float64 // seconds
	Key, Value            string  // of an attribute
}

// readTestTimes returns the tests in the files STAGE.*.jsonl of a directory, the slowest first.
func readTestTimes(dir string) (tests []testTime, err error) {
	paths, err := filepath.Glob(filepath.Join(dir, "*.jsonl"))
	if err != nil {
		return nil, err
	}
	for _, path := range paths {
		times, err := readReport(path)
		if err != nil {
			return nil, fmt.Errorf("read %s: %w", path, err)
		}
		stage, _, _ := strings.Cut(filepath.Base(path), ".")
		for id, elapsed := range withSubtests(times) {
			tests = append(tests, testTime{stage, id.pkg, id.name, elapsed})
		}
	}
	slices.SortFunc(tests, func(a, b testTime) int {
		return cmp.Or(cmp.Compare(b.elapsed, a.elapsed), cmp.Compare(a.name, b.name))
	})
	return tests, nil
}

type testID struct{ pkg, name string }

func readReport(path string) (map[testID]time.Duration, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	times := map[testID]time.Duration{}
	for decoder := json.NewDecoder(file); decoder.More(); {
		var e testEvent
		if err := decoder.Decode(&e); err != nil {
			return nil, err
		}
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
