package await

import (
	"context"
	"fmt"
	"time"

	"orch/agent/api"
)

// undoneError says that the state contradicts the command that waits.
type undoneError struct{ message string }

func (e undoneError) Error() string { return e.message }

// Undonef returns the error of a check that finds the command's change undone by another command. A node that has
// lost its leader may only lack that change, so Poll first makes sure that the node is up to date.
func Undonef(format string, args ...any) error { return undoneError{fmt.Sprintf(format, args...)} }

// lacksLeader reports whether the node says that it has no leader.
func lacksLeader(ctx context.Context, c *api.Client, timeout time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	status, err := c.Status(ctx)
	return err == nil && status.Leader == ""
}
