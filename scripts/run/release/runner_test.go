package main

import (
	"errors"
	"os"
	"strings"
	"syscall"
	"testing"
)

func TestRunGoesOnAfterFailureAndIsContinued(t *testing.T) {
	c := newCheckout(t, script("first", "true"), script("second", "ls broken && exit 3; echo fixed"),
		script("third", "true"))
	c.run("-status").expect("", "first: not run", "second: not run", "third: not run")
	c.write("broken", "")
	results := []string{"first: passed", "second: failed: exit status 3", "third: passed"}
	c.run().expect("first second third", results...)
	c.run("-status").expect("", results...)

	c.must(os.Remove("broken"))
	r := c.run().expect("second", "first: passed", "second: passed", "third: passed")
	if log := c.read(r.logPath("second")); !strings.Contains(log, "\nbroken\n") || !strings.Contains(log, "\nfixed\n") {
		t.Errorf("the log lacks one of the two attempts:\n%s", log)
	}
	c.run().expect("", "first: passed", "second: passed", "third: passed")
}

func TestProofsAreSelectedByName(t *testing.T) {
	c := newCheckout(t, script("first", "true"), script("second", "true"), script("third", "true"))
	c.run("third,first").expect("first third", "first: passed", "third: passed")
	c.run("-status").expect("", "first: passed", "second: not run", "third: passed")
	for want, args := range map[string][]string{
		`unknown proof "fourth"; expected one of first, second, third`: {"second", "fourth"},
		"CASE and PROFILE apply to one proof":                          {"-case", "a"},
	} {
		if r := c.run(args...); r.err == nil || !strings.Contains(r.err.Error(), want) || r.ran != "" {
			t.Errorf("%q: error = %v after running %q, want %q before any proof", args, r.err, r.ran, want)
		}
	}
}

func TestResultIsKeptUntilProductionCodeChanges(t *testing.T) {
	tutorial := script("tutorial", "true")
	tutorial.inputs = []string{"docs/tutorial.md"}
	c := newCheckout(t, script("other", "true"), tutorial)
	expect := func(ran string) {
		t.Helper()
		c.run().expect(ran, "other: passed", "tutorial: passed")
	}
	expect("other tutorial")
	for _, path := range []string{"agent/a_test.go", "fsm/testdata/log", "docs/aws.md", "scripts/a.go", "cmd/a.out"} {
		c.write(path, "changed")
	}
	expect("")
	c.write("docs/tutorial.md", "changed")
	expect("tutorial")
	for _, path := range []string{"agent/node.go", "deploy/new.yaml", "acts/page/new.js", "scripts/install"} {
		c.write(path, "changed")
		expect("other tutorial")
	}
	c.git("add", ".")
	expect("")
	c.must(os.Chmod("scripts/install", 0o755))
	expect("other tutorial")
	c.must(os.Remove("agent/node.go"))
	expect("other tutorial")
}

func TestPartOfTestAllRunsAgainAfterItsTestsChange(t *testing.T) {
	part := script("part", "true")
	part.inputs = partsOfTestAll()[0].inputs
	c := newCheckout(t, part)
	c.run().expect("part", "part: passed")

	for _, path := range []string{"agent/a_test.go", "fsm/testdata/log", "scripts/test/machines/image"} {
		c.write(path, "changed")
		c.run().expect("part", "part: passed")
	}

	c.write("docs/aws.md", "changed")
	c.run().expect("", "part: passed")
}

func TestChangeDuringRunIsNotRecorded(t *testing.T) {
	c := newCheckout(t, script("editor", "echo a >>$PASSED; echo changed >agent/node.go"), script("next", "true"))
	if r := c.run().expect("editor", "editor: not run", "next: not run"); !errors.Is(r.err, errCodeChanged) {
		t.Errorf("error = %v, want %v", r.err, errCodeChanged)
	}
	c.run("-status").expect("", "editor: not run")
	c.write("agent/node.go", "package agent\n")
	c.run("-status").expect("", "editor: not run")
}

func TestDirectRunRepeatsProofAndShowsItsOutput(t *testing.T) {
	c := newCheckout(t, script("one", "echo seed $SEED; test ! -e broken"))
	c.run().expect("one", "one: passed")
	c.write("broken", "")
	r := c.run("-direct", "-seed", "7", "one").expect("one", "one: failed: exit status 1")
	if !strings.Contains(r.out, "seed 7\n") {
		t.Errorf("the output lacks that of the proof:\n%s", r.out)
	}
	c.run("-status").expect("", "one: failed: exit status 1")
}

func TestPartialRunIsNotRecorded(t *testing.T) {
	p := script("chaos", "echo $CASE $PROFILE $PASSED $PACKAGE >>ran")
	p.reusesLab = true
	c := newCheckout(t, p)
	c.run("-case", "lost").expect("chaos lost", "chaos: passed (not recorded)")
	c.run("-cuts", "10").expect("chaos", "chaos: passed (not recorded)")
	c.run("-profile", "lan").expect("chaos lan", "chaos: passed (not recorded)")
	c.proofs[0].usesPackage = true
	c.run("-direct").expect("chaos", "chaos: passed (not recorded)")
	c.run("-status").expect("", "chaos: not run")
}

func TestSkippedOrMissingTestHasNotPassed(t *testing.T) {
	missing := goTest("missing", "TestCases")
	missing.tests = append(missing.tests, "TestRenamed")
	unmet := script("unmet", "true")
	unmet.needs, unmet.usesPackage = []requirement{program("sh"), program("no-such-program")}, true
	skippedCase := goTest("case", "TestSkippedCase")
	skippedCase.subtests, skippedCase.resumable = true, true
	c := newCheckout(t, goTest("whole", "TestSkipped"), skippedCase, missing, unmet)
	c.run().expect("a ab c", "whole: skipped: needs a teapot", "case: skipped: needs a kettle",
		"missing: skipped: sample has no TestRenamed", "unmet: skipped: needs no-such-program")
}

func TestProofsRunAsInCI(t *testing.T) {
	t.Setenv("CI", "")
	c := newCheckout(t, script("strict", "env | grep -x CI=true"))
	c.run().expect("strict", "strict: passed")
}

func TestCompileErrorIsInLog(t *testing.T) {
	c := newCheckout(t, goTest("cases", "TestCases"))
	c.write("sample/bad_test.go", "package sample\nvar _ = misspelled\n")
	r := c.run().expect("", "cases: failed: exit status 1")
	if log := c.read(r.logPath("cases")); !strings.Contains(log, "undefined: misspelled") {
		t.Errorf("the log lacks the compiler's message:\n%s", log)
	}
}

func TestPassedCasesAreNotRepeated(t *testing.T) {
	p := goTest("cases", "TestCases")
	p.subtests, p.resumable = true, true
	c := newCheckout(t, p)
	c.run("-case", "c").expect("c", "cases: passed (not recorded)")
	c.run("-case", "x").expect("", "cases: skipped: no case matches x (not recorded)")
	c.write("broken", "")
	c.run().expect("a ab c", "cases: failed: TestCases/ab (cases passed: 2)")
	c.must(os.Remove("broken"))
	c.run().expect("ab", "cases: passed")
	c.run("-direct").expect("a ab c", "cases: passed")
}

func TestPackageIsBuiltOnce(t *testing.T) {
	test, command := goTest("test", "TestPackage"), script("command", "test -e '$PACKAGE'")
	test.usesPackage, command.usesPackage = true, true
	c := newCheckout(t, test, command, script("without", "true"))
	c.run().expect("built package-test command without", "test: passed", "command: passed", "without: passed")
	c.run("-case", "-lost", "test").expect("built package-test-lost", "test: passed (not recorded)")

	c.write("Makefile", "package:\n\techo tried >>ran; false\n")
	const failure = "failed: make package: exit status 2"
	c.run().expect("tried without", "test: "+failure, "command: "+failure, "without: passed")
}

func TestInterruptedTestCleansUp(t *testing.T) {
	c := newCheckout(t, script("before", "true"), goTest("waits", "TestWaits"), script("after", "true"))
	wait := c.start()
	c.waitForNote("waiting")
	c.signals <- syscall.SIGTERM
	c.signals <- syscall.SIGTERM // from make
	results := []string{"before: passed", "waits: interrupted", "after: not run"}
	wait().expect("before waiting cleanup", results...)
	c.run("-status").expect("", results...)
}

func TestSecondInterruptKillsProofAndKeepsEarlierPass(t *testing.T) {
	c := newCheckout(t, script("stuck", `test -e broken || exit 0
		trap 'echo ignored >>ran' INT; echo waiting >>ran; while true; do sleep 0.1; done`))
	c.run().expect("stuck", "stuck: passed")
	c.write("broken", "")
	wait := c.start("-direct")
	c.waitForNote("waiting")
	c.signals <- os.Interrupt
	c.waitForNote("ignored")
	c.signals <- os.Interrupt
	wait().expect("stuck waiting ignored", "stuck: interrupted")
	c.run("-status").expect("", "stuck: passed")
}
