package ui

import (
	"context"
	"crypto/rand"
	"errors"

	"orch/agent/api"
	"orch/fsm"
)

// withProjectLock keeps an action from landing in the middle of an apply. Unlike a command, it does not wait for the
// lock, because that apply makes the preview out of date.
func withProjectLock(project string, send sendFunc) sendFunc {
	return func(ctx context.Context, c *api.Client) error {
		id := rand.Text()
		err := c.LockProject(ctx, project, id, false)
		if errors.Is(err, fsm.ErrLocked) {
			return errorf("locked", "nothing was changed: %v; wait for that command, or end it", err)
		}
		defer c.UnlockProject(ctx, project, id) // a lock that is left behind expires
		if err != nil {
			return errorf("not_locked", "nothing was changed: %v", err)
		}
		return send(ctx, c)
	}
}
