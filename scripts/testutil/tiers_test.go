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
