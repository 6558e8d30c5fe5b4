package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"io"
	"regexp"
	"slices"
	"strings"

	"orch/scripts/testkit/testutil"
)

// runTests runs the Go tests of a proof. The exit code is not enough, because go test also succeeds
// when it has skipped a test or found none.
func (r *runner) runTests(row row, deb string, log io.Writer) result {
	tests, cases := row.tests, ""
	selectsSubtests := row.subtests && r.cases != ""
	if selectsSubtests {
		tests, cases = tests[:1], "/("+r.cases+")"
	}
	// The end-to-end tests limit their own parallelism.
	args := []string{"go", "test", "-json", "-vet=off", "-count=1", "-parallel=100", "-timeout=" + row.timeout,
		"-run=" + exactly(tests) + cases}
	if done := row.passedCases(); len(done) > 0 {
		args = append(args, "-skip="+exactly(tests[:1])+"/"+exactly(done))
	}
	env := append([]string{"CGO_ENABLED=0", testutil.ProofPackageVariable + "=" + deb,
		testutil.ProofCaseVariable + "=" + r.cases, testutil.ProofSeedVariable + "=" + r.seed,
		testutil.ProofCutsVariable + "=" + r.cuts}, row.env...)
	report := &testReport{log: log, lastLine: map[string]string{}}
	var saveErr error
	if row.resumable && row.recorded {
		report.onPass = func(test string) {
			name, isCase := strings.CutPrefix(test, tests[0]+"/")
			if isCase && !strings.Contains(name, "/") && !r.stopping && !report.hasSkipBelow(test) {
				saveErr = errors.Join(saveErr, row.savePassedCases(append(row.passedCases(), name)))
			}
		}
	}
	if err := errors.Join(r.execute(append(args, "./"+row.dir), env, report), saveErr); err != nil {
		return result{Outcome: failed, Reason: cmp.Or(report.firstFailure, err.Error())}
	}
	if len(report.skipped) > 0 {
		return result{Outcome: skipped, Reason: cmp.Or(report.lastLine[report.skipped[0]], report.skipped[0])}
	}
	for _, test := range tests {
		if !slices.Contains(report.passed, test) {
			return result{Outcome: skipped, Reason: row.dir + " has no " + test}
		}
	}
	if selectsSubtests && len(report.passed) == 1 {
		return result{Outcome: skipped, Reason: "no case matches " + r.cases}
	}
	return result{Outcome: passed}
}

// exactly returns a pattern that matches only the given names.
func exactly(names []string) string {
	var quoted []string
	for _, name := range names {
		quoted = append(quoted, regexp.QuoteMeta(name))
	}
	return "^(" + strings.Join(quoted, "|") + ")$"
}

// logPrefix matches what the testing package puts before a message.
var logPrefix = regexp.MustCompile(`^\s+\S+\.go:\d+: `)

// testReport collects the events of go test -json, and writes their text to a log.
type testReport struct {
	log    io.Writer
	onPass func(test string) // optional

	passed, skipped []string
	firstFailure    string
	lastLine        map[string]string // of a test that is skipped, this is the reason
}

// Write takes one line.
func (t *testReport) Write(line []byte) (int, error) {
	var event struct{ Action, Test, Output string }
	if json.Unmarshal(line, &event) != nil {
		return t.log.Write(line) // a message of the go command itself
	}
	_, err := io.WriteString(t.log, event.Output)
	if event.Test == "" {
		return len(line), err
	}
	switch event.Action {
	case "output":
		if prefix := logPrefix.FindString(event.Output); prefix != "" {
			t.lastLine[event.Test] = strings.TrimSpace(event.Output[len(prefix):])
		}
	case "skip":
		t.skipped = append(t.skipped, event.Test)
	case "fail":
		t.firstFailure = cmp.Or(t.firstFailure, event.Test)
	case "pass":
		t.passed = append(t.passed, event.Test)
		if t.onPass != nil {
			t.onPass(event.Test)
		}
	}
	return len(line), err
}

func (t *testReport) hasSkipBelow(test string) bool {
	return slices.ContainsFunc(t.skipped, func(name string) bool { return strings.HasPrefix(name, test+"/") })
}
