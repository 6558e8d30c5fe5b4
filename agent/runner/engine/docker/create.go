package docker

import (
	"context"
	"fmt"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
)

// defaultNanoCPUs is the limit of a service that sets no resources.cpus. A stored spec has its
// defaults filled in, so it cannot be distinguished from an explicit limit of 1.
const defaultNanoCPUs = 1e9

// createContainer creates a container and returns its ID. Docker refuses any CPU limit where the
// kernel has no CPU quota, so there the default limit is left out, and any other is an error.
func (d *Engine) createContainer(ctx context.Context, cfg *container.Config, host *container.HostConfig, name string) (string, error) {
	created, err := d.api().ContainerCreate(ctx, cfg, host, nil, nil, name)
	if host.NanoCPUs == 0 || !errdefs.IsInvalidArgument(err) {
		return created.ID, err
	}

	info, infoErr := d.api().Info(ctx)
	hasQuota := info.CPUCfsQuota && info.CPUCfsPeriod
	if infoErr != nil || hasQuota {
		return "", err
	}
	if host.NanoCPUs != defaultNanoCPUs {
		return "", fmt.Errorf("resources.cpus is %g, but this node cannot limit CPU time: remove that key, or enable the cpu controller of cgroups: %w",
			float64(host.NanoCPUs)/1e9, err)
	}

	unlimited := *host
	unlimited.NanoCPUs = 0
	created, err = d.api().ContainerCreate(ctx, cfg, &unlimited, nil, nil, name)
	if err == nil {
		d.volumes.log().Warn("container created without a CPU limit: the Docker Engine has no CPU quota support; enable the cpu controller of cgroups",
			"container", name)
	}

	return created.ID, err
}
