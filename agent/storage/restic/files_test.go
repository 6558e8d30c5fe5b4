package restic

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"golang.org/x/sys/unix"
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

func TestExportPathsThatAreNotUTF8(t *testing.T) {
	t.Parallel()
	r, dir := newRepository(t), newVolume(t)
	in := func(name string) string { return filepath.Join(dir, name) }
	must(t, errors.Join(os.WriteFile(in("caf\xe8"), []byte("other"), 0o600), os.WriteFile(in("caf\xe9"), []byte("x"), 0o600),
		os.Mkdir(in("\xe4\xe4"), 0o700), os.WriteFile(in("\xe4\xe4/\xf6"), []byte("y"), 0o600), unix.Mkfifo(in("\xe4\xe4/fifo"), 0o600),
		os.Symlink("target", in("link\xe9"))))
	var archive bytes.Buffer
	must(t, r.ExportPaths(t.Context(), &archive, backUp(t, r, dir, sample), []string{"caf\xe9", "\xe4\xe4", "link\xe9"}))
	var got []string
	for entries := tar.NewReader(&archive); ; {
		h, err := entries.Next()
		if err == io.EOF {
			break
		}
		must(t, err)
		content, err := io.ReadAll(entries)
		must(t, err)
		got = append(got, h.Name+"="+string(content)+h.Linkname)
	}
	if want := []string{"caf\xe9=x", "\xe4\xe4=", "\xe4\xe4/\xf6=y", "link\xe9=target"}; !slices.Equal(got, want) {
		t.Errorf("entries = %q, want %q", got, want)
	}
}

func TestDumpThatEndsEarlyIsAnError(t *testing.T) {
	if err := copyDumpedTree(tar.NewWriter(io.Discard), tar.NewReader(bytes.NewReader(make([]byte, 1024))), subtree{count: 1}); err == nil {
		t.Error("an archive without the listed entry was accepted")
	}
}
