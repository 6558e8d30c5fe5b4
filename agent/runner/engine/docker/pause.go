package docker

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/docker/docker/api/types/container"

	"orch/agent/lib/backoff"
	"orch/agent/runner/engine"
)

// A pause that freezes a command while runc is starting it deadlocks the shim of containerd 1.6.20,
// which Debian 12 has. The container can then be neither resumed, inspected nor stopped. So a pause
// waits until no command is starting.

const (
	// pauseRetryInterval is the wait for a command that is starting.
	pauseRetryInterval = 10 * time.Millisecond
	// defaultHealthInterval is Docker's, for a HEALTHCHECK without --interval.
	defaultHealthInterval = 30 * time.Second
	// healthCheckMargin is the distance that a pause keeps from the engine's own run of a HEALTHCHECK.
	healthCheckMargin = 250 * time.Millisecond
)

// Pause freezes a container. It succeeds if the container is already paused.
func (d *Engine) Pause(ctx context.Context, id string) error {
	return d.changeState(ctx, "pause", id, engine.StatePaused, func(ctx context.Context) error {
		c, err := d.api().ContainerInspect(ctx, id)
		if err != nil {
			return err
		}
		for _, ref := range []string{c.ID, strings.TrimPrefix(c.Name, "/")} {
			unlock, err := d.execLocks.Lock(ctx, ref)
			if err != nil {
				return err
			}
			defer unlock()
		}
		if err := d.awaitExecStarts(ctx, c.ID); err != nil {
			return err
		}
		return d.api().ContainerPause(ctx, c.ID)
	})
}

// createExec creates a command in the container with that name or ID, unless a pause is under way.
// Later pauses wait for its start, until the caller deletes its ID from ownExecs.
func (d *Engine) createExec(ctx context.Context, id string, options container.ExecOptions) (container.ExecCreateResponse, error) {
	unlock, err := d.execLocks.Lock(ctx, id)
	if err != nil {
		return container.ExecCreateResponse{}, err
	}
	defer unlock()
	created, err := d.api().ContainerExecCreate(ctx, id, options)
	if err == nil {
		d.ownExecs.Store(created.ID, nil)
	}
	return created, err
}

func (d *Engine) awaitExecStarts(ctx context.Context, id string) error {
	for {
		if starting, err := d.isExecStarting(ctx, id); err != nil || !starting {
			return err
		}
		if !backoff.Sleep(ctx, pauseRetryInterval) {
			return fmt.Errorf("wait for a command in it to start: %w", ctx.Err())
		}
	}
}

// isExecStarting also sees the commands of other clients, but only once they have asked for the
// start: one that was only created may have been abandoned.
func (d *Engine) isExecStarting(ctx context.Context, id string) (bool, error) {
	c, err := d.api().ContainerInspect(ctx, id)
	if err != nil || c.State == nil || c.State.Paused {
		return false, err
	}
	for _, exec := range c.ExecIDs {
		_, own := d.ownExecs.Load(exec)
		// An error means that it has ended, or also fails the pause.
		if i, err := d.api().ContainerExecInspect(ctx, exec); err == nil && i.Pid == 0 && (i.Running || own) {
			return true, nil
		}
	}
	return isHealthCheckDue(c, time.Now()), nil
}

// isHealthCheckDue reports whether the engine is about to run the image's HEALTHCHECK. It cannot be
// asked to wait.
func isHealthCheckDue(c container.InspectResponse, now time.Time) bool {
	if c.State.Health == nil || len(c.State.Health.Log) == 0 || c.Config == nil || c.Config.Healthcheck == nil {
		return false
	}
	interval, log := cmp.Or(c.Config.Healthcheck.Interval, defaultHealthInterval), c.State.Health.Log
	return log[len(log)-1].End.Add(interval).Sub(now).Abs() < min(healthCheckMargin, interval/2)
}
