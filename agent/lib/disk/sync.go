// Package disk makes files survive a power cut, and identifies the boot, so
// that files which were never synced are not trusted after one.
package disk

import (
	"errors"
	"io"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"
)

// SyncDir syncs the entries of a directory, but not the files that they name.
func SyncDir(path string) error {
	err := SyncDirStrict(path)
	if errors.Is(err, unix.EINVAL) {
		return nil // some network file systems cannot sync a directory
	}
	return err
}

// SyncDirStrict is like SyncDir, but fails on a file system that cannot sync a directory.
func SyncDirStrict(path string) error {
	dir, err := os.Open(path)
	if err != nil {
		return err
	}
	defer dir.Close()

	return dir.Sync()
}

// SyncFileSystem syncs the file system that holds the directory at path. If this process may not open or
// cannot see that directory, it syncs all file systems.
func SyncFileSystem(path string) error {
	dir, err := os.Open(path)
	if errors.Is(err, fs.ErrPermission) || errors.Is(err, fs.ErrNotExist) {
		unix.Sync()
		return nil
	}
	if err != nil {
		return err
	}
	defer dir.Close()
	if err := syncfs(int(dir.Fd())); err != nil {
		return &fs.PathError{Op: "syncfs", Path: path, Err: err}
	}
	return nil
}

// SyncTree syncs a directory and all below it. An empty one does not wait for the writes of other programs.
func SyncTree(path string) error {
	if isEmpty(path) {
		return SyncDir(path)
	}
	return SyncFileSystem(path)
}

func isEmpty(path string) bool {
	dir, err := os.Open(path)
	if err != nil {
		return false
	}
	defer dir.Close()
	_, err = dir.Readdirnames(1)
	return errors.Is(err, io.EOF)
}
