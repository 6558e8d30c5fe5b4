// Package released holds the tests that keep the fixtures of every release as that release wrote them.
package released

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"orch/scripts/testkit/testutil"
)

const root = "../../.."

// releases are the released commits, oldest first. The Makefile reads the last one.
var releases = []string{"5c3e340", "d53ce8a", "dff53afc", "de7fde66", "06819e3a", "3315cd66", "79387f95", "09212ff3"}

// fixtureDirs hold samples of what the releases have stored or sent.
// A directory that has moved is listed once for each path that a release had.
var fixtureDirs = []struct{ released, current string }{
	{"fsm/testdata", "fsm/testdata"},
	{"agent/testdata/release-1", "agent/testdata/release-1"},
	{"agent/testdata/releases", "agent/testdata/releases"},
	{"agent/handover/testdata", "agent/host/handover/testdata"},
	{"agent/host/handover/testdata", "agent/host/handover/testdata"},
	{"agent/internal/recovery/testdata", "agent/storage/export/testdata"},
	{"agent/storage/export/testdata", "agent/storage/export/testdata"},
}

// git runs a command at the top of the repository, and returns its output.
func git(t *testing.T, input string, args ...string) string {
	t.Helper()
	var stderr strings.Builder
	cmd := exec.CommandContext(t.Context(), "git", args...)
	cmd.Dir = root
	cmd.Stdin = strings.NewReader(input)
	cmd.Stderr = &stderr

	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("git %s: %v: %s", strings.Join(args, " "), err, &stderr)
	}
	return string(out)
}

func requireCommit(t *testing.T, commit string) {
	t.Helper()
	if err := exec.CommandContext(t.Context(), "git", "-C", root, "cat-file", "-e", commit+"^{commit}").Run(); err != nil {
		testutil.Missing(t, "this checkout does not have the commit %s (git fetch --unshallow): %v", commit, err)
	}
}

func TestEveryReleaseHasARecordedDataDirectory(t *testing.T) {
	for _, commit := range releases {
		if _, err := os.Stat(root + "/agent/testdata/releases/" + commit + ".zip"); err != nil {
			t.Errorf("%v: go run ./scripts/run/record-release %s", err, commit)
		}
	}
}

// A recording is made after its release, so the comparison with that release does not cover it.
func TestRecordedDataDirectoriesAreUnchanged(t *testing.T) {
	requireCommit(t, "HEAD")

	for _, args := range [][]string{{"log", "--format="}, {"diff", "HEAD"}} {
		args = append(args, "--name-only", "--no-renames", "--diff-filter=M", "--", "agent/testdata/releases")
		if changed := git(t, "", args...); changed != "" {
			t.Errorf("these recordings were written again; restore them:\n%s", changed)
		}
	}
}

// A fixture that is written again proves only that this code can read its own output.
func TestReleasedFixturesAreUnchanged(t *testing.T) {
	for _, commit := range releases {
		requireCommit(t, commit)

		var paths, want []string
		for _, dir := range fixtureDirs {
			for line := range strings.Lines(git(t, "", "ls-tree", "-r", commit, "--", dir.released)) {
				entry, path, _ := strings.Cut(strings.TrimSpace(line), "\t")
				paths = append(paths, dir.current+strings.TrimPrefix(path, dir.released))
				want = append(want, strings.Fields(entry)[2])
			}
		}
		if len(paths) == 0 {
			t.Fatalf("found no fixture of release %s", commit)
		}

		// The command fails for a fixture that was removed, and names it.
		got := strings.Fields(git(t, strings.Join(paths, "\n")+"\n", "hash-object", "--stdin-paths"))
		for i, path := range paths {
			if got[i] != want[i] {
				t.Errorf("%s is a fixture of release %s, and was changed; restore it", path, commit)
			}
		}
	}
}
