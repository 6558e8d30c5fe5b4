package docker

import (
	"context"
	"slices"
	"strconv"
	"time"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/go-connections/nat"
)

// unknownExitCode stands for the exit code of a container that cannot be inspected.
const unknownExitCode = -1

// inspectOrList inspects a container by its full ID or its name. Docker fails to do so if the layers are
// damaged, but still lists and removes the container. The result then has what the list says.
func (d *Engine) inspectOrList(ctx context.Context, id string) (container.InspectResponse, error) {
	inspected, inspectErr := d.api().ContainerInspect(ctx, id)
	if !errdefs.IsInternal(inspectErr) {
		return inspected, inspectErr
	}
	list, err := d.api().ContainerList(ctx, container.ListOptions{All: true})
	if err != nil {
		return inspected, err
	}
	for _, s := range list {
		if s.ID == id || slices.Contains(s.Names, "/"+id) {
			return describeDamaged(s, inspectErr), nil
		}
	}
	return d.api().ContainerInspect(ctx, id) // it may have been removed meanwhile
}

func describeDamaged(s container.Summary, cause error) container.InspectResponse {
	state := &container.State{
		Status:   s.State,
		ExitCode: unknownExitCode,
		Error:    "the engine cannot inspect it, so its image may be damaged: " + cause.Error(),
	}

	c := container.InspectResponse{
		ContainerJSONBase: &container.ContainerJSONBase{
			ID:         s.ID,
			Image:      s.ImageID,
			Created:    time.Unix(s.Created, 0).Format(time.RFC3339),
			State:      state,
			HostConfig: &container.HostConfig{PortBindings: nat.PortMap{}},
		},
		Config: &container.Config{Image: s.Image, Labels: s.Labels},
		Mounts: s.Mounts,
	}

	if len(s.Names) > 0 {
		c.Name = s.Names[0]
	}
	if s.NetworkSettings != nil {
		c.NetworkSettings = &container.NetworkSettings{Networks: s.NetworkSettings.Networks}
	}

	for _, p := range s.Ports {
		if p.PublicPort != 0 {
			port := nat.Port(strconv.Itoa(int(p.PrivatePort)) + "/" + p.Type)
			c.HostConfig.PortBindings[port] = []nat.PortBinding{{HostIP: p.IP, HostPort: strconv.Itoa(int(p.PublicPort))}}
		}
	}

	return c
}
