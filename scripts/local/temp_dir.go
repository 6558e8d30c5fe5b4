package local

import (
	"os"
	"syscall"
	"testing"
)

// memoryDir is where Linux keeps files in memory.
const memoryDir = "/dev/shm"

// minFreeBytes is how many free bytes the logs of a test's nodes may need.
const minFreeBytes = 1 << 30

// Folder makes a folder that ends with the test, in memory where there is room: a disk that
// is busy with the work of others holds an fsync up for longer than an election takes. The
// end-to-end tests whose nodes have engines of their own keep their logs on the real disk.
func Folder(t testing.TB) string {
	t.Helper()
	in := ""
	var x syscall.Statfs_t
	if syscall.Statfs(memoryDir, &x) == nil && x.Bavail*uint64(x.Bsize) > minFreeBytes {
		in = memoryDir
	}
	dir, err := os.MkdirTemp(in, "orch") // the path of a socket is short
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	return dir
}
