package main

import (
	"bufio"
	"fmt"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"orch/scripts/testkit/testutil"
)

// fewRows is the smaller of the two sizes that are compared. It is large enough that the constant
// costs of a pass are negligible.
const fewRows = 100

// The test counts executed statements instead of time, so the speed of the machine does not matter.
func TestPassesGrowAtMostNLogN(t *testing.T) {
	testutil.SlowTier(t) // it builds the leader with coverage counters, and runs it with the most rows
	binary := filepath.Join(t.TempDir(), "bench-leader")
	build := exec.Command("go", "build", "-cover", "-covermode=atomic", "-coverpkg=orch/fsm,orch/agent/control,orch/scripts/bench/leader",
		"-o", binary, ".")
	build.Env = testutil.StaticBuildEnv()
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build: %v\n%s", err, out)
	}
	before, after := countStatements(t, binary, fewRows), countStatements(t, binary, maxRows)
	if len(before) == 0 || len(before) != len(after) {
		t.Fatalf("%d passes with %d rows, %d with %d", len(before), fewRows, len(after), maxRows)
	}
	limit := maxRows * math.Log(maxRows) / (fewRows * math.Log(fewRows))
	for pass, n := range after {
		if before[pass] == 0 {
			t.Errorf("%s: nothing was counted", pass)
		} else if grown := float64(n) / float64(before[pass]); grown > limit {
			t.Errorf("%s: %d statements with %d rows, %d with %d: %.1f times as many; n log n is %.1f", pass, before[pass], fewRows, n,
				maxRows, grown, limit)
		}
	}
}

// countStatements returns the number of statements that each pass executes.
func countStatements(t *testing.T, binary string, rows int) map[string]uint64 {
	t.Helper()
	dir := t.TempDir()
	run := exec.Command(binary, "-steps", dir, "-rows", fmt.Sprint(rows))
	run.Env = append(os.Environ(), "GOCOVERDIR="+t.TempDir())
	if out, err := run.CombinedOutput(); err != nil {
		t.Fatalf("count with %d rows: %v\n%s", rows, err, out)
	}
	passes, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	reader, err := exec.Command("go", "tool", "-n", "covdata").Output()
	if err != nil {
		t.Fatal(err)
	}
	out := map[string]uint64{}
	for _, p := range passes {
		text := filepath.Join(t.TempDir(), "counts")
		if output, err := exec.Command(strings.TrimSpace(string(reader)), "textfmt", "-i", filepath.Join(dir, p.Name()), "-o", text).CombinedOutput(); err != nil {
			t.Fatalf("read the counts: %v\n%s", err, output)
		}
		out[p.Name()] = sumStatementCounts(t, text)
	}
	return out
}

// sumStatementCounts totals a coverage profile with lines of "FILE:FROM,TO STATEMENTS COUNT".
func sumStatementCounts(t *testing.T, path string) (total uint64) {
	t.Helper()
	f, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for lines := bufio.NewScanner(f); lines.Scan(); {
		_, numbers, found := strings.Cut(lines.Text(), " ")
		if !found {
			continue // the mode line
		}
		var statements, count uint64
		if _, err := fmt.Sscan(numbers, &statements, &count); err == nil {
			total += statements * count
		}
	}
	return total
}
