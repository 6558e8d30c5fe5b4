package consensus

import (
	"context"
	"errors"
	"fmt"

	"github.com/hashicorp/raft"
)

// These errors are definite: the command is not in the log and never will be.
var (
	ErrNotLeader = errors.New("this node is not the leader")
	ErrFenced    = errors.New("this node is fenced: its disk does not accept writes")
	ErrTooLarge  = errors.New("command is too large")
	ErrBusy      = errors.New("too many commands are waiting for the leader")
	ErrClosed    = errors.New("raft is closed on this node")
)

// ErrUnknown means that the command may have been applied, may be applied later, or may never be.
// Read the state and propose again; commands are idempotent.
var ErrUnknown = errors.New("outcome unknown: the change may have been applied, or may be applied later")

// Open and Bootstrap return these errors without having modified anything.
var (
	ErrCorrupt  = errors.New("data directory is damaged")
	ErrInUse    = errors.New("data directory is in use")
	ErrHasState = errors.New("data directory already belongs to a cluster")
)

// translateError maps the error of a Raft future to one of the errors above.
func translateError(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, raft.ErrNotLeader):
		return ErrNotLeader
	case errors.Is(err, raft.ErrLeadershipTransferInProgress):
		return fmt.Errorf("%w: a leadership transfer is in progress", ErrNotLeader)
	case errors.Is(err, raft.ErrEnqueueTimeout):
		return fmt.Errorf("%w: none was accepted within %v", ErrBusy, enqueueTimeout)
	default:
		// ErrLeadershipLost, ErrRaftShutdown, ErrAbortedByRestore and store errors: the entry may
		// have reached a disk, and may still be committed.
		return fmt.Errorf("%w: %w", ErrUnknown, err)
	}
}

// canceledError returns the error for a caller that stopped waiting.
func canceledError(ctx context.Context) error {
	return fmt.Errorf("%w: %w", ErrUnknown, context.Cause(ctx))
}
