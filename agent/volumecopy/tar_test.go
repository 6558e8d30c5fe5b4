package volumecopy

import (
	"bytes"
	"path/filepath"
	"testing"
)

func TestExportThenImportKeepsEveryKindOfEntry(t *testing.T) {
	source, target := t.TempDir(), filepath.Join(t.TempDir(), "new")
	fillDeeply(t, source)
	fillWithEverything(t, source)
	var archive bytes.Buffer
	exported, err := Copier{}.Export(t.Context(), &archive, source)
	must(t, err)
	if archive.Len() > sparseSize/2 {
		t.Errorf("the archive has %d bytes, want it to leave out the holes", archive.Len())
	}
	imported, err := Copier{}.Import(t.Context(), &archive, target, 0)
	must(t, err)
	requireSameTree(t, source, target)
	if imported != exported {
		t.Errorf("Import counted %+v and Export %+v, want the same", imported, exported)
	}
	if got := allocatedBytes(t, filepath.Join(target, "sparse")); got > 5*pageSize {
		t.Errorf("the sparse file takes %d bytes, want 4 pages", got)
	}
}
