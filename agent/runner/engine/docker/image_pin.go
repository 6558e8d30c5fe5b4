package docker

import (
	"context"
	"fmt"

	"github.com/docker/docker/api/types/container"
)

// PinImage creates a container that cannot run, so that 'docker image prune -a' keeps an image. Kill removes it.
func (d *Engine) PinImage(ctx context.Context, name, imageID string, labels map[string]string) error {
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()

	if err := d.connect(ctx); err != nil {
		return err
	}
	image, err := d.inspectImage(ctx, imageID)
	if err != nil {
		return err
	}

	host := &container.HostConfig{NetworkMode: "none", Tmpfs: map[string]string{}}
	for _, target := range image.volumes {
		host.Tmpfs[target] = "" // otherwise Docker would fill an anonymous volume
	}

	cfg := &container.Config{Image: image.id, Entrypoint: []string{"/never-started"}, WorkingDir: "/", Labels: labels}
	if _, err := d.createContainer(ctx, cfg, host, name); err != nil {
		return fmt.Errorf("create %s: %w", name, classifyCreate(err))
	}

	return nil
}
