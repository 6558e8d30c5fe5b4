package engine

import (
	"context"
	"fmt"
)

// Pause freezes a container; one that is frozen is success.
func (d *Docker) Pause(ctx context.Context, id string) error {
	return d.changeState(ctx, "pause", id, statePaused, func(ctx context.Context) error { return d.api().ContainerPause(ctx, id) })
}

// Resume lets a container go on that Pause has frozen; one that runs is success.
func (d *Docker) Resume(ctx context.Context, id string) error {
	return d.changeState(ctx, "resume", id, stateRunning, func(ctx context.Context) error { return d.api().ContainerUnpause(ctx, id) })
}

// Crash ends a container as a fault of its own would, and leaves it there; one that has ended is
// success.
func (d *Docker) Crash(ctx context.Context, id string) error {
	return d.changeState(ctx, "crash", id, stateExited, func(ctx context.Context) error { return d.api().ContainerKill(ctx, id, "KILL") })
}

func (d *Docker) changeState(ctx context.Context, what, id, want string, do func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	if err := d.connect(ctx); err != nil {
		return err
	}
	err := do(ctx)
	if err == nil {
		return nil
	}
	if c, lerr := d.Inspect(ctx, id); lerr == nil && c.State == want { // engines refuse what is so already, in words alone
		return nil
	}
	return fmt.Errorf("%s %.64s: %w", what, id, classify(err))
}
