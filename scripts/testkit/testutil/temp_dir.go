package testutil

import (
	"os"
	"testing"

	"orch/agent/lib/disk"
)

// memoryDir is the in-memory file system of Linux.
const memoryDir = "/dev/shm"

// minFreeBytes is the space that the Raft logs of a test's nodes may need.
const minFreeBytes = 1 << 30

// TempDir creates a directory that is removed when the test ends. It is in memory if there is
// enough space, because an fsync on a busy disk can take longer than an election timeout.
// End-to-end tests whose nodes have their own engines keep their logs on the real disk.
func TempDir(t testing.TB) string {
	t.Helper()
	parent := ""
	if fs, err := disk.Stat(memoryDir); err == nil && fs.Available > minFreeBytes {
		parent = memoryDir
	}
	dir, err := os.MkdirTemp(parent, "orch") // short, because socket paths are limited in length
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	return dir
}
