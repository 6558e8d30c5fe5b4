package chaos

import "testing"

// The text that it replaces is still there, in our source and in Go's.
func TestTestBuildPatchesStillApply(t *testing.T) {
	if _, err := writeOverlay(t.Context(), "../..", t.TempDir()); err != nil {
		t.Error(err)
	}
}
