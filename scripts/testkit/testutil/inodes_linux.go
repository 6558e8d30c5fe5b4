package testutil

import (
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

// DiskWithInodes returns a directory on a disk with many free bytes, and about that many free inodes.
// With a total of 0 it reports no inodes, as btrfs does. The test is skipped without root.
func DiskWithInodes(t testing.TB, free, total int) string {
	t.Helper()
	dir := t.TempDir()
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, fmt.Sprintf("size=8g,nr_inodes=%d", total)); err != nil {
		Missing(t, "cannot mount a tmpfs: %v", err)
	}
	t.Cleanup(func() { syscall.Unmount(dir, syscall.MNT_DETACH) })
	for i := range total - free - 1 { // the directory has one
		if err := os.WriteFile(filepath.Join(dir, fmt.Sprint(i)), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}
