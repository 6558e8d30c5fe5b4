package disk

import "golang.org/x/sys/unix"

// syncfs syncs all file systems, because macOS has no system call for one.
func syncfs(int) error { return unix.Sync() }
