package docker

import (
	"context"

	"github.com/docker/docker/api/types/container"

	"orch/agent/runner/engine"
)

// BeforeRemoval sets a function that is called for each container that has exited and is about to be
// removed. A Logs call that has written something by the time that it returns delivers all the output.
// Set it before the engine is used.
func (d *Engine) BeforeRemoval(f func(context.Context, engine.Container)) { d.beforeRemoval = f }

// announceRemoval kills a container first, so that its output is complete. It reports no error, because
// the removal must go on and meets the same ones.
func (d *Engine) announceRemoval(ctx context.Context, id string) {
	if d.beforeRemoval == nil {
		return
	}
	c, err := d.Inspect(ctx, id)
	if err != nil || c.State == engine.StateCreated || c.State == container.StateRemoving ||
		c.State == container.StateDead {
		return
	}
	if c.State != engine.StateExited {
		killCtx, cancel := context.WithTimeout(ctx, queryTimeout)
		defer cancel()
		_ = d.killAndWait(killCtx, c.ID)
	}
	d.beforeRemoval(ctx, c)
}
