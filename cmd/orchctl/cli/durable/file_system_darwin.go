package durable

import "golang.org/x/sys/unix"

// SyncFileSystem syncs all file systems, because macOS has no system call for one.
func SyncFileSystem(string) error { return unix.Sync() }
