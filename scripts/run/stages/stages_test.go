package main

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"orch/scripts/testkit/testutil"
)

// runStages runs targets of a Makefile in a directory of their own. Their output goes to the file log.
func runStages(t *testing.T, makefile string, stages, beside []string) (results []result, output string) {
	t.Helper()
	if _, err := exec.LookPath("make"); err != nil {
		testutil.Missing(t, "make is missing: apt install make")
	}

	t.Chdir(t.TempDir())
	t.Setenv("MAKEFLAGS", "")
	writeFile(t, "Makefile", ".PHONY: a b c\n"+makefile)
	log, err := os.Create("log")
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	r := &runner{out: log, progressInterval: 10 * time.Millisecond}
	results = r.run(stages, beside)
	return results, readFile(t, "log")
}

func writeFile(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
}

func readFile(t *testing.T, path string) string {
	t.Helper()
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}

// until is a recipe that waits for a condition, and fails if that takes a minute.
func until(condition string) string {
	return "\t@timeout 60 sh -c 'until " + condition + "; do sleep 0.01; done'\n"
}

func TestEarlierStageIsNotRepeatedAsPrerequisite(t *testing.T) {
	runStages(t, "a:\n\techo a >>ran\nb: a\n\techo b >>ran\n", []string{"a", "b"}, nil)
	if got := readFile(t, "ran"); got != "a\nb\n" {
		t.Errorf("ran %q, want a and b once each", got)
	}
}

func TestFailureEndsTheRun(t *testing.T) {
	results, output := runStages(t, "a:\n\tfalse\nb:\n\ttrue\n", []string{"a", "b"}, nil)
	if len(results) != 1 || !results[0].Failed || !strings.Contains(output, "a has failed") {
		t.Errorf("results = %+v, want only the failure of a; output:\n%s", results, output)
	}
}

func TestMissingProgramFails(t *testing.T) {
	results, output := runStages(t, "", []string{"./missing"}, nil)
	if !results[0].Failed || !strings.Contains(output, "no such file") {
		t.Errorf("results = %+v, want a failure; output:\n%s", results, output)
	}
}

func TestStageBesideRunsMeanwhileAndCanFail(t *testing.T) {
	makefile := "a:\n\t@touch began\n" + until("test -e ended") +
		"b:\n" + until("test -e began") + "\t@echo priority $$(nice); touch ended; false\n"
	results, output := runStages(t, makefile, []string{"a"}, []string{"b"})
	for _, r := range results {
		if isB := r.Name == "b"; r.Failed != isB || r.Beside != isB {
			t.Errorf("result = %+v, want only b to fail, and to run beside", r)
		}
	}
	if len(results) != 2 || !strings.Contains(output, "b has ended\npriority 19\n") {
		t.Errorf("results = %+v, want two, and the output of b in one piece:\n%s", results, output)
	}
}

func TestSilentStageIsReported(t *testing.T) {
	results, output := runStages(t, "a:\n"+until(`grep -q "a has been running" log`), []string{"a"}, nil)
	if results[0].Failed || results[0].CPU == 0 {
		t.Errorf("result = %+v, want a success with some CPU time; output:\n%s", results[0], output)
	}
}

func TestSummaryHasEarlierRunsAndSlowestTests(t *testing.T) {
	reports := t.TempDir()
	writeFile(t, filepath.Join(reports, "test-e2e.x1.jsonl"), `
{"Action":"attr","Package":"e2e","Test":"TestWaits","Key":"own-time","Value":"5s"}
{"Action":"pass","Package":"e2e","Test":"TestWaits","Elapsed":500}
{"Action":"fail","Package":"e2e","Test":"TestParent/parallel","Elapsed":70}
{"Action":"fail","Package":"e2e","Test":"TestParent","Elapsed":0.1}
{"Action":"attr","Package":"e2e","Test":"TestIPv6","Key":"not-applicable","Value":"no IPv6"}
{"Action":"skip","Package":"e2e","Test":"TestIPv6"}
{"Action":"skip","Package":"e2e","Test":"TestSkipped"}
{"Action":"fail","Package":"e2e","Elapsed":600}
`)
	began := time.Unix(1000, 0)
	err := writeResults(reports, []result{
		{Name: "build", Began: began, Elapsed: time.Minute, CPU: 100 * time.Second},
		{Name: "test-e2e", Began: began.Add(time.Minute), Elapsed: 10 * time.Minute, CPU: time.Minute, Failed: true},
		{Name: "lint", Beside: true, Began: began.Add(time.Minute), Elapsed: 2 * time.Minute, CPU: time.Minute},
	})
	if err != nil {
		t.Fatal(err)
	}
	results, err := readResults(reports)
	if err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	if err := printSummary(&out, results, reports); err != nil {
		t.Fatal(err)
	}
	want := `SKIPPED TESTS PACKAGE STAGE REASON
		TestIPv6 e2e test-e2e no IPv6
		SLOWEST TESTS TIME PACKAGE STAGE
		TestParent 1:10 e2e test-e2e
		TestWaits 0:05 e2e test-e2e
		STAGE TIME CPU RESULT
		build 1:00 1:40 ok
		test-e2e 10:00 1:00 FAILED
		lint (beside) 2:00 1:00 ok
		total 11:00 3:40`
	if !slices.Equal(strings.Fields(out.String()), strings.Fields(want)) {
		t.Errorf("summary:\n%s\nwant:\n%s", &out, want)
	}
}
