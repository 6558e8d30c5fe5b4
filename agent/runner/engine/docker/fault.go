package docker

import (
	"context"
	"fmt"

	"orch/agent/runner/engine"
)

// Resume unfreezes a paused container. It succeeds if the container is already running.
func (d *Engine) Resume(ctx context.Context, id string) error {
	return d.changeState(ctx, "resume", id, engine.StateRunning, func(ctx context.Context) error { return d.api().ContainerUnpause(ctx, id) })
}

// Crash kills a container without removing it, to simulate a crash. It succeeds if the container
// has already exited.
func (d *Engine) Crash(ctx context.Context, id string) error {
	return d.changeState(ctx, "crash", id, engine.StateExited, func(ctx context.Context) error { return d.api().ContainerKill(ctx, id, "KILL") })
}

func (d *Engine) changeState(ctx context.Context, what, id, want string, do func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	if err := d.connect(ctx); err != nil {
		return err
	}
	err := do(ctx)
	if err == nil {
		return nil
	}
	if c, lerr := d.Inspect(ctx, id); lerr == nil && c.State == want { // engines reject a no-op change with an untyped error
		return nil
	}
	return fmt.Errorf("%s %.64s: %w", what, id, classify(err))
}
