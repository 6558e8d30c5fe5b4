// Package disk syncs files so that they survive a power cut, and measures free space. It also identifies the boot, so
// that files which were never synced are not trusted after a power cut.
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
	err := SyncStrict(path)
	if errors.Is(err, unix.EINVAL) {
		return nil // some network file systems cannot sync a directory
	}
	return err
}

// SyncStrict syncs a file, or the entries of a directory. Unlike SyncDir, it fails on a file system that cannot.
func SyncStrict(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()

	return f.Sync()
}

// SyncDirIfReadable is SyncDir for a directory that a user has chosen, and may have no permission to read.
func SyncDirIfReadable(path string) error {
	dir, err := os.Open(path)
	if errors.Is(err, fs.ErrPermission) {
		return nil
	}
	if err != nil {
		return err
	}
	defer dir.Close()

	return syncIfSupported(dir)
}

// SyncOutput syncs a standard output that is redirected to a file, because the user may delete the original next.
func SyncOutput(w io.Writer) error {
	f, isFile := w.(*os.File)
	if !isFile {
		return nil
	}
	info, err := f.Stat()
	if err != nil || !info.Mode().IsRegular() {
		return err
	}
	return syncIfSupported(f)
}

// syncIfSupported accepts a destination that cannot be synced, as on some network file systems.
func syncIfSupported(f *os.File) error {
	err := f.Sync()
	if errors.Is(err, unix.EINVAL) || errors.Is(err, errors.ErrUnsupported) {
		return nil
	}
	return err
}

// SyncFileSystem syncs the file system that holds the directory at path, which is faster than syncing many files.
func SyncFileSystem(path string) error {
	dir, err := os.Open(path)
	if err != nil {
		return err
	}
	defer dir.Close()

	return SyncFileSystemFD(int(dir.Fd()))
}

// SyncFileSystemOrAll is like SyncFileSystem, but syncs all file systems if this process may not open or cannot see
// the directory.
func SyncFileSystemOrAll(path string) error {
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

// SyncFileSystemFD syncs the file system that holds an open file.
func SyncFileSystemFD(fd int) error { return os.NewSyscallError("syncfs", syncfs(fd)) }

// SyncTree syncs a directory and all below it. An empty one does not wait for the writes of other programs.
func SyncTree(path string) error {
	if isEmpty(path) {
		return SyncDir(path)
	}
	return SyncFileSystemOrAll(path)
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
