package restic

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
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

	r.Password = "wrong"
	if err := r.ExportPaths(t.Context(), io.Discard, s, []string{"team"}); !errors.Is(err, ErrPassword) {
		t.Errorf("export with another password: %v, want ErrPassword", err)
	}
}

func TestDumpThatEndsEarlyIsAnError(t *testing.T) {
	if err := copyDumpedTree(tar.NewWriter(io.Discard), tar.NewReader(bytes.NewReader(make([]byte, 1024))), subtree{count: 1}); err == nil {
		t.Error("an archive without the listed entry was accepted")
	}
}
