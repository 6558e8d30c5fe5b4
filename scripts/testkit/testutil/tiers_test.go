package testutil

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

func TestMakefileRunsEveryDeferredTest(t *testing.T) {
	makefile, err := os.ReadFile("../../../Makefile")
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	t.Setenv(deferredVariable, dir)
	for _, run := range []string{"$(GO_TEST) $(PARALLEL) -short $(PACKAGES)", "$(GO_TEST_RACE) $(PARALLEL) -short $(PACKAGES)"} {
		if !strings.Contains(string(makefile), run) {
			t.Errorf("the Makefile does not contain %q", run)
		}
	}
	for _, c := range []struct{ run, makefile string }{
		{slowWithRace, "$(GO_TEST_RACE) $(PARALLEL) $(call deferred,slow-race)"},
		{slowWithoutRace, "$(GO_TEST) $(PARALLEL) $(call deferred,slow)"},
	} {
		t.Run(c.run, func(t *testing.T) { deferTest(t, c.run, "recorded") })
		if _, err := os.Stat(filepath.Join(dir, c.run, packageDir, t.Name())); err != nil {
			t.Errorf("the test was not recorded: %v", err)
		}
		if !strings.Contains(string(makefile), c.makefile) {
			t.Errorf("the Makefile does not contain %q", c.makefile)
		}
	}
	if !strings.Contains(string(makefile), "export "+deferredVariable+" = ") {
		t.Errorf("the Makefile does not export %s", deferredVariable)
	}
}

func TestMakefileAsksForSlowTier(t *testing.T) {
	if _, err := exec.LookPath("make"); err != nil {
		Missing(t, "make is missing: apt install make")
	}

	cmd := exec.CommandContext(t.Context(), "make", "-s", "--no-print-directory", "-C", "../../..",
		"--eval=show: ; @printenv "+SlowVariable, "show", SlowVariable+"=0")
	out, err := cmd.Output()
	if err != nil || string(out) != "1\n" {
		t.Errorf("in a recipe, %s = %q, %v; want 1", SlowVariable, out, err)
	}
}

func TestSlowTestRunsOnlyOnRequest(t *testing.T) {
	const childVariable = "ORCH_TEST_TIERS"
	if os.Getenv(childVariable) != "" {
		SlowTier(t)
		return
	}

	// -skip selects this test without naming it.
	list, err := exec.CommandContext(t.Context(), os.Args[0], "-test.list=.").Output()
	if err != nil {
		t.Fatal(err)
	}
	others := strings.Fields(strings.ReplaceAll(string(list), t.Name(), ""))
	unnamed, named := "-test.skip=^("+strings.Join(others, "|")+")$", "-test.run="+t.Name()

	for _, c := range []struct{ slow, args, outcome string }{
		{"", unnamed, "SKIP"},
		{"", named, "FAIL"},
		{"0", named, "FAIL"},
		{"", named + " -test.short", "SKIP"},
		{"1", unnamed, "PASS"},
		{"1", named, "PASS"},
		{"1", named + " -test.short", "SKIP"},
	} {
		child := exec.CommandContext(t.Context(), os.Args[0], strings.Fields("-test.v "+c.args)...)
		child.Env = append(os.Environ(), childVariable+"=1", SlowVariable+"="+c.slow, deferredVariable+"=")
		out, err := child.CombinedOutput()

		if !strings.Contains(string(out), "--- "+c.outcome+": "+t.Name()) {
			t.Errorf("%+v: wrong outcome: %v\n%s", c, err, out)
		}
		if c.outcome != "PASS" && !strings.Contains(string(out), SlowVariable+"=1") {
			t.Errorf("%+v: the output does not say how to run the test:\n%s", c, out)
		}
	}
}
