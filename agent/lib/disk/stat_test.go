package disk

import (
	"errors"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

func TestReservedBlocksAreNeitherUsedNorAvailable(t *testing.T) {
	got := fileSystemOf(&unix.Statfs_t{Type: 7, Bsize: 10, Blocks: 100, Bfree: 30, Bavail: 25, Files: 9, Ffree: 4})
	want := FileSystem{Type: 7, Total: 1000, Used: 700, Available: 250, TotalInodes: 9, FreeInodes: 4}
	if got != want {
		t.Errorf("file system = %+v, want %+v", got, want)
	}
}

func TestUnlimitedFileSystemHasSpace(t *testing.T) {
	for _, blocks := range []uint64{1 << 51, 1 << 52, math.MaxUint64} {
		got := fileSystemOf(&unix.Statfs_t{Bsize: 4096, Blocks: blocks, Bfree: blocks, Bavail: blocks})
		if got.Available != math.MaxInt64 || got.Used != 0 {
			t.Errorf("%d free blocks: file system = %+v, want the largest size available", blocks, got)
		}
	}
}

func TestStatByPathAndByDescriptor(t *testing.T) {
	dir, err := os.Open(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer dir.Close()

	byPath, pathErr := Stat(dir.Name())
	byFD, fdErr := StatFD(int(dir.Fd()))
	if err := errors.Join(pathErr, fdErr); err != nil || byPath.Type != byFD.Type || byPath.Total == 0 {
		t.Errorf("file systems = %+v and %+v, %v; want the same one", byPath, byFD, err)
	}
	if _, err := Stat(filepath.Join(dir.Name(), "missing")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("error for a missing directory = %v, want fs.ErrNotExist", err)
	}
}
