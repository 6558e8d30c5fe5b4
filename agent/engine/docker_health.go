package engine

import (
	"context"
	"fmt"
	"slices"
)

// HealthCommand returns the command of the HEALTHCHECK in a container's image, or nil if it has
// none.
func (d *Docker) HealthCommand(ctx context.Context, id string) ([]string, error) {
	if err := d.connect(ctx); err != nil {
		return nil, err
	}

	c, err := d.api().ContainerInspect(ctx, id)
	if err != nil {
		return nil, fmt.Errorf("inspect %.12s: %w", id, classify(err))
	}
	if c.Config == nil || c.Config.Healthcheck == nil || len(c.Config.Healthcheck.Test) < 2 {
		return nil, nil
	}

	switch test := c.Config.Healthcheck.Test; {
	case test[0] == "CMD":
		return test[1:], nil
	case test[0] != "CMD-SHELL":
		return nil, nil
	case len(c.Config.Shell) > 0:
		return slices.Concat([]string(c.Config.Shell), test[1:]), nil
	default:
		return slices.Concat([]string{"/bin/sh", "-c"}, test[1:]), nil
	}
}
