package durable

import (
	"os"

	"golang.org/x/sys/unix"
)

// SyncFileSystem syncs the file system that holds a directory, which is faster than syncing many files.
func SyncFileSystem(path string) error {
	dir, err := os.Open(path)
	if err != nil {
		return err
	}
	defer dir.Close()
	return os.NewSyscallError("syncfs", unix.Syncfs(int(dir.Fd())))
}
