package docker

import "golang.org/x/sys/unix"

func prlimit(pid, resource int, set, get *unix.Rlimit) error {
	return unix.Prlimit(pid, resource, set, get)
}

func streamSocket(family int) (int, error) {
	return unix.Socket(family, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
}

func renameNoReplace(from, to string) error {
	return unix.Renameat2(unix.AT_FDCWD, from, unix.AT_FDCWD, to, unix.RENAME_NOREPLACE)
}
