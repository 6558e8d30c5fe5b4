package docker

import (
	"context"
	"fmt"
)

// Signal sends a signal, such as SIGHUP, to the main process of a container. It fails if the container is paused,
// because some engines would resume it.
func (d *Engine) Signal(ctx context.Context, id, signal string) error {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	if err := d.connect(ctx); err != nil {
		return err
	}

	unlock, err := d.execLocks.Lock(ctx, id) // Pause takes it too
	if err != nil {
		return err
	}
	defer unlock()

	c, err := d.api().ContainerInspect(ctx, id)
	if err != nil {
		return fmt.Errorf("inspect %.12s: %w", id, classify(err))
	}
	if c.State == nil || c.State.Paused {
		return fmt.Errorf("send %s to %.12s: it is paused", signal, id)
	}

	if err := d.api().ContainerKill(ctx, id, signal); err != nil {
		return fmt.Errorf("send %s to %.12s: %w", signal, id, classify(err))
	}
	return nil
}
