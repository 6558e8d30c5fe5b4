package docker

import (
	"errors"

	"golang.org/x/sys/unix"
)

// Only a node makes these calls. On macOS, orchctl uses this package to read images.

func prlimit(_, _ int, _, _ *unix.Rlimit) error { return errors.ErrUnsupported }
func streamSocket(int) (int, error)             { return -1, errors.ErrUnsupported }
func renameNoReplace(_, _ string) error         { return errors.ErrUnsupported }
