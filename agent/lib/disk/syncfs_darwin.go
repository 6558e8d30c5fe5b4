package disk

import "golang.org/x/sys/unix"

func syncfs(int) error { return unix.Sync() }
