package restic

import (
	"errors"
	"syscall"
)

// Only a node runs restic. On macOS, orchctl uses this package to parse a repository's location.

const receiveFlags = 0

func killWithParent() *syscall.SysProcAttr { return nil }
func peerUID(int) (int, error)             { return -1, errors.ErrUnsupported }
