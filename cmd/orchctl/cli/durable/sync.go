// Package durable syncs the files that orchctl saves, because a user may delete the original next. It accepts
// destinations that cannot be synced, such as pipes and some network file systems.
package durable

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"syscall"
)

// syncFile syncs an open file or directory.
func syncFile(f *os.File) error {
	err := f.Sync()
	if errors.Is(err, syscall.EINVAL) || errors.Is(err, errors.ErrUnsupported) {
		return nil
	}
	return err
}

// SyncDir syncs the entries of a directory, unless the user may not read it.
func SyncDir(path string) error {
	dir, err := os.Open(path)
	if errors.Is(err, fs.ErrPermission) {
		return nil
	}
	if err != nil {
		return err
	}
	defer dir.Close()
	return syncFile(dir)
}

// SyncOutput syncs a standard output that is redirected to a file.
func SyncOutput(w io.Writer) error {
	f, isFile := w.(*os.File)
	if !isFile {
		return nil
	}
	info, err := f.Stat()
	if err != nil || !info.Mode().IsRegular() {
		return err
	}
	return syncFile(f)
}
