package volumecopy

import (
	"path/filepath"
	"testing"
)

func TestRoundKeepsEveryKindOfEntry(t *testing.T) {
	m := newMove(t)
	fillDeeply(t, m.source)
	fillWithEverything(t, m.source)
	for range 2 {
		if stats := m.round(t, true); stats.Bytes != stats.TotalBytes || stats.Bytes < sparseSize {
			t.Errorf("stats = %+v, want Bytes to reach TotalBytes", stats)
		}
		if got := allocatedBytes(t, filepath.Join(m.target, "sparse")); got > 5*pageSize {
			t.Errorf("the sparse file takes %d bytes, want 4 pages", got)
		}
	}
}
