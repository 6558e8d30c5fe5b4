package docker

import (
	"context"
	"fmt"
	"slices"

	"github.com/docker/docker/api/types/container"
)

// HealthCommand returns the command of the HEALTHCHECK in a container's image, or nil if it has
// none.
func (d *Engine) HealthCommand(ctx context.Context, id string) ([]string, error) {
	if process, visible := d.findMainProcess(ctx, id); visible {
		return slices.Clone(process.healthCommand), nil
	}

	if err := d.connect(ctx); err != nil {
		return nil, err
	}

	c, err := d.api().ContainerInspect(ctx, id)
	if err != nil {
		return nil, fmt.Errorf("inspect %.12s: %w", id, classify(err))
	}
	return healthCommandOf(c.Config), nil
}

func healthCommandOf(c *container.Config) []string {
	if c == nil || c.Healthcheck == nil || len(c.Healthcheck.Test) < 2 {
		return nil
	}

	test := c.Healthcheck.Test
	switch {
	case test[0] == "CMD":
		return test[1:]
	case test[0] != "CMD-SHELL":
		return nil
	case len(c.Shell) > 0:
		return slices.Concat([]string(c.Shell), test[1:])
	default:
		return slices.Concat([]string{"/bin/sh", "-c"}, test[1:])
	}
}
