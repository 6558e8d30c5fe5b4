package docker

import (
	"context"
	"errors"
	"fmt"

	"github.com/docker/docker/api/types/container"

	"orch/agent/runner/engine"
)

// Run creates and starts a container, or adopts a running one with the same name and all the
// labels. If such a container exists but is not running, because it has exited or failed to start,
// it is removed and recreated.
func (d *Engine) Run(ctx context.Context, s engine.Spec) (engine.Container, error) {
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	c, err := d.run(ctx, s)
	if errors.Is(err, errStartedEarly) { // recreate it, because the engine may not fully undo a failed start
		s.WaitForSlot, s.StartWhenPortFree = nil, false
		c, err = d.run(ctx, s)
	}
	if d.dropInit(&s, err) {
		s.WaitForSlot, s.StartWhenPortFree = nil, false // the failed start has already waited
		c, err = d.run(ctx, s)
	}
	if err != nil {
		return engine.Container{}, fmt.Errorf("run %s: %w", s.Name, err)
	}
	return c, nil
}

// run creates the container, waits for its slot, and starts it.
func (d *Engine) run(ctx context.Context, s engine.Spec) (engine.Container, error) {
	if err := s.Validate(); err != nil {
		return engine.Container{}, err
	}
	if err := d.connect(ctx); err != nil {
		return engine.Container{}, err
	}

	unlock, err := d.names.Lock(ctx, s.Name)
	if err != nil {
		return engine.Container{}, err
	}
	defer unlock()

	p, adopted, err := d.prepare(ctx, s)
	if err != nil || adopted.ID != "" {
		return adopted, err
	}

	id, adopted, err := d.claimName(ctx, p)
	if err != nil || adopted.ID != "" {
		return adopted, err
	}

	if err := d.startInSlot(ctx, id, s); err != nil {
		// Free the name and the disk space even if ctx is done.
		if kerr := d.Kill(context.WithoutCancel(ctx), id); kerr != nil {
			err = fmt.Errorf("%w (and removing it failed: %w)", err, kerr)
		}
		return engine.Container{}, err
	}

	c, err := d.Inspect(ctx, id)
	if found, ferr := d.api().ImageInspect(ctx, c.ImageID); err == nil && ferr == nil { // these are optional hints
		c.Fingerprint, c.Exposes = fingerprint(found), otherExposedPorts(found, s.ContainerPort)
	}

	return c, err
}

func (d *Engine) start(ctx context.Context, id string) error {
	d.addresses.starts.Add(1)
	defer d.addresses.starts.Add(1)
	if err := d.api().ContainerStart(ctx, id, container.StartOptions{}); err != nil {
		return fmt.Errorf("start: %w", classifyStart(err))
	}
	return nil
}
