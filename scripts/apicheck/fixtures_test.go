package main

import (
	"slices"
	"testing"

	"orch/scripts/testutil"
)

// fixtureDirs hold samples of what the releases have stored or sent.
var fixtureDirs = []string{
	"fsm/testdata", "agent/testdata/release-1", "agent/handover/testdata", "agent/internal/recovery/testdata",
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
