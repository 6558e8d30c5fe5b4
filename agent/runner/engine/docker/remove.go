package docker

import (
	"context"
	"fmt"
	"time"

	"github.com/containerd/errdefs"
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
	if c.IsKept() {
		return // Keep has announced it
	}
	if c.State != engine.StateExited {
		killCtx, cancel := context.WithTimeout(ctx, queryTimeout)
		defer cancel()
		_ = d.killAndWait(killCtx, c.ID)
	}
	d.beforeRemoval(ctx, c)
}

// Kill kills and removes a container, even if it is paused. It succeeds if the container does not
// exist. Anonymous volumes are adopted first: see AdoptVolumes.
func (d *Engine) Kill(ctx context.Context, id string) error {
	adopted, err := d.adoptVolumes(ctx, id)
	if err != nil {
		return err
	}
	d.announceRemoval(ctx, id)
	volumes := removeVolumes
	if len(adopted) > 0 {
		volumes = keepVolumes
	}
	if err := d.remove(ctx, id, volumes); err != nil {
		return err
	}
	d.releaseAdopted(ctx, adopted)
	return nil
}

// volumeRemoval is what happens to the anonymous volumes of a container that is removed.
type volumeRemoval int

const (
	keepVolumes volumeRemoval = iota
	removeVolumes
)

func (d *Engine) remove(ctx context.Context, id string, volumes volumeRemoval) error {
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	if err := d.connect(ctx); err != nil {
		return err
	}
	d.spares.forget(id)
	options := container.RemoveOptions{Force: true, RemoveVolumes: volumes == removeVolumes}
	err := d.api().ContainerRemove(ctx, id, options)
	switch {
	case err == nil || errdefs.IsNotFound(err):
		d.addresses.entries.Clear() // it may have the container's labels
		return nil
	case errdefs.IsConflict(err): // another removal is in progress
		return d.waitForRemoval(ctx, id)
	}
	return fmt.Errorf("kill %.12s: %w", id, classify(err))
}

// removalPollInterval is the time between checks of a removal, which takes about 0.1 s.
const removalPollInterval = 20 * time.Millisecond

// waitForRemoval waits for a removal that another caller started.
func (d *Engine) waitForRemoval(ctx context.Context, id string) error {
	tick := time.NewTicker(removalPollInterval)
	defer tick.Stop()
	for {
		_, err := d.inspectOrList(ctx, id)
		switch {
		case errdefs.IsNotFound(err):
			return nil
		case err != nil:
			return fmt.Errorf("wait for the removal of %.12s: %w", id, classify(err))
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("wait for the removal of %.12s: %w", id, context.Cause(ctx))
		case <-tick.C:
		}
	}
}
