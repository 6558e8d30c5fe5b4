package restic

import (
	"archive/tar"
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

func TestExportPaths(t *testing.T) {
	t.Parallel()
	r, dir := newRepository(t), newVolume(t)
	s := backUp(t, r, dir, sample)
	var archive bytes.Buffer
	must(t, r.ExportPaths(t.Context(), &archive, s, []string{".", "team/tool"}))
	var got []string
	for in := tar.NewReader(&archive); ; {
		h, err := in.Next()
		if err == io.EOF {
			break
		}
		must(t, err)
		if os.Geteuid() == 0 && h.Size > 0 && (h.Uid != 4321 || h.Gid != 5678) {
			t.Errorf("%s belongs to %d:%d, want 4321:5678", h.Name, h.Uid, h.Gid)
		}
		got = append(got, fmt.Sprintf("%s %o %d", h.Name, h.Mode&0o7777, h.Size))
	}
	want := []string{"db 2750 0", "db/link 6750 7", "db/symlink 777 0", "db/team 2775 0", "db/team/tool 6750 7", "tool 6750 7"}
	if !slices.Equal(got, want) {
		t.Errorf("entries = %q, want %q", got, want)
	}

	// The directories are still in restic's cache, but the files' data are lost.
	must(t, os.RemoveAll(filepath.Join(r.Location.Address, "data")))
	for _, p := range []string{"team", "link"} {
		if err := r.ExportPaths(t.Context(), io.Discard, s, []string{p}); err == nil {
			t.Errorf("export of %s without its data succeeded, want an error", p)
		}
	}
}
