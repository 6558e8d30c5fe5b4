package disk

import (
	"os"
	"path/filepath"
	"testing"
)

func TestWriteFileReplacesAtomically(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "a file")
	if err := os.WriteFile(path, []byte("the old content is longer"), 0o644); err != nil {
		t.Fatal(err)
	}
	if err := WriteAtomically(path, []byte("new")); err != nil {
		t.Fatal(err)
	}
	if b, err := os.ReadFile(path); err != nil || string(b) != "new" {
		t.Errorf("content = %q, %v; want new", b, err)
	}
	if info, err := os.Stat(path); err != nil || info.Mode() != 0o600 {
		t.Error(info, err)
	}
	if err := os.Mkdir(filepath.Join(dir, "directory"), 0o700); err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{filepath.Join(dir, "directory"), filepath.Join(dir, "none", "file")} {
		if err := WriteAtomically(path, nil); err == nil {
			t.Errorf("writing %s succeeded, want an error", path)
		}
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) != 2 {
		t.Errorf("directory contains %v, %v; want no temporary file", left, err)
	}
}
