package engine

import (
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
)

// addMounts adds bind mounts to a container.
func (d *Docker) addMounts(host *container.HostConfig, mounts []Mount) error {
	for _, m := range mounts {
		host.Mounts = append(host.Mounts, mount.Mount{Type: mount.TypeBind, Source: m.Source, Target: m.Target, ReadOnly: m.ReadOnly})
	}
	return nil
}
