package runner

import (
	"strings"
	"testing"
)

func TestHintsForInitAndPidsLimit(t *testing.T) {
	for output, want := range map[string]string{
		`"/sbin/runit-init": fatal: must be pid 1`:                            "init: false",
		"s6-overlay-suexec: fatal: can only run as pid 1":                     "init: false",
		"Couldn't find an alternative telinit implementation to spawn.":       "init: false",
		"Explicit --user argument required to run as user manager.":           "init: false",
		"[FATAL tini (7)] exec /srv/shop failed: No such file or directory\n": "exec /srv/shop failed: No such file or directory",
		"sh: 1: Cannot fork": "resources.pids",
		"runtime: failed to create new OS thread (have 16 already; errno=11)": "resources.pids",
	} {
		if got := hintFromLog(output, strings.Clone); !strings.Contains(got, want) {
			t.Errorf("hintFromLog(%q) = %q, want it to contain %q", output, got, want)
		}
	}
}
