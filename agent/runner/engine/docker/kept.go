package docker

import (
	"context"
	"errors"
	"fmt"
)

// Keep does what Kill does, but renames the container instead of removing it. The name must be from
// engine.KeptName. It returns engine.ErrNotFound if the container does not exist.
func (d *Engine) Keep(ctx context.Context, id, name string) error {
	if _, err := d.adoptVolumes(ctx, id); err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()

	c, err := d.Inspect(ctx, id)
	if err != nil {
		return err
	}
	if err := d.killAndWait(ctx, c.ID); err != nil {
		return err
	}
	if c.IsKept() {
		return nil
	}

	d.announceRemoval(ctx, c.ID)
	d.addresses.entries.Clear() // it may have the container's labels

	if err := d.api().ContainerRename(ctx, c.ID, name); err != nil {
		_, inspectErr := d.Inspect(ctx, c.ID) // it may have been removed meanwhile
		return fmt.Errorf("rename %s: %w", c.Name, errors.Join(classify(err), inspectErr))
	}
	return nil
}
