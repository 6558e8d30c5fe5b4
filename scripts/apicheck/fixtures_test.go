package main

import (
	"os"
	"slices"
	"testing"

	"orch/scripts/testutil"
)

// fixtureDirs hold samples of what the releases have stored or sent.
var fixtureDirs = []string{
	"fsm/testdata", "agent/testdata/release-1", "agent/testdata/releases", "agent/handover/testdata",
	"agent/internal/recovery/testdata",
}

func TestEveryReleaseHasARecordedDataDirectory(t *testing.T) {
	for _, commit := range releases {
		if _, err := os.Stat("../../agent/testdata/releases/" + commit + ".zip"); err != nil {
			t.Errorf("%v: go run ./scripts/record-release %s", err, commit)
		}
	}
}

// A recording is made after its release, so the comparison with that release does not cover it.
func TestRecordedDataDirectoriesAreUnchanged(t *testing.T) {
	const root, dir = "../..", "agent/testdata/releases"
	if _, err := runCommand(root, "git", "rev-parse", "HEAD"); err != nil {
		testutil.Missing(t, "this is no Git checkout: %v", err)
	}

	for _, args := range [][]string{{"log", "--format="}, {"diff", "HEAD"}} {
		changed, err := runCommand(root, "git", append(args, "--name-only", "--no-renames", "--diff-filter=M", "--", dir)...)
		if err != nil || changed != "" {
			t.Errorf("these recordings were written again; restore them: %v\n%s", err, changed)
		}
	}
}

// A fixture that is written again proves only that this code can read its own output.
func TestReleasedFixturesAreUnchanged(t *testing.T) {
	const root = "../.."
	for _, commit := range releases {
		if _, err := runCommand(root, "git", "cat-file", "-e", commit+"^{commit}"); err != nil {
			testutil.Missing(t, "this checkout does not have the release %s (git fetch --unshallow): %v", commit, err)
		}

		allButAdded := []string{"diff", "--name-only", "--no-renames", "--diff-filter=a", commit, "--"}
		changed, err := runCommand(root, "git", slices.Concat(allButAdded, fixtureDirs)...)
		if err != nil {
			t.Fatal(err)
		}
		if changed != "" {
			t.Errorf("these fixtures of release %s were changed or removed; restore them:\n%s", commit, changed)
		}
	}
}
