package testutil

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestMakefileRunsEveryDeferredTest(t *testing.T) {
	makefile, err := os.ReadFile("../../Makefile")
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	t.Setenv(deferredVariable, dir)
	for _, c := range []struct {
		slow, race    bool
		run, makefile string
	}{
		{false, false, "fast", "$(GO_TEST) $(PARALLEL) -short $(call deferred,fast)"},
		{true, true, "slow-race", "$(GO_TEST_RACE) $(PARALLEL) $(call deferred,slow-race)"},
		{true, false, "slow", "$(GO_TEST) $(PARALLEL) $(call deferred,slow)"},
	} {
		t.Run(c.run, func(t *testing.T) { deferTest(t, c.slow, c.race, "recorded") })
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
