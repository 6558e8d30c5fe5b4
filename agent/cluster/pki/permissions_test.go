package pki

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"orch/scripts/testkit/testutil"
)

// TestCheckOwner matters because a file's owner can replace it regardless of its mode.
func TestCheckOwner(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "node.key")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{dir, file, "/"} { // owned by this user and by root
		if err := CheckOwner(path); err != nil {
			t.Error(err)
		}
	}
	if err := CheckOwner(filepath.Join(dir, "none")); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("missing file: err = %v, want ErrNotExist", err)
	}
	if os.Geteuid() != 0 {
		testutil.Missing(t, "chown requires root")
	}
	for path, want := range map[string]string{file: "chown 0 " + file + "'", dir: "chown 0 " + dir + " " + dir + "/*'"} {
		if err := os.Chown(path, 65534, 0); err != nil {
			t.Fatal(err)
		}
		if err := CheckOwner(path); !errors.Is(err, ErrOwner) || !strings.Contains(err.Error(), want) ||
			!strings.Contains(err.Error(), "uid 65534") {
			t.Errorf("%s: %v, want %q", path, err, want)
		}
	}
}
