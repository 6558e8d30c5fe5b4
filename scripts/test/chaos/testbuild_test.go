package chaos

import "testing"

// The text that the overlay replaces must still exist in our source and in Go's.
func TestTestBuildPatchesStillApply(t *testing.T) {
	if _, err := writeOverlay(t.Context(), "../../..", t.TempDir()); err != nil {
		t.Error(err)
	}
}
