package docker

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/docker/docker/api/types/container"

	"orch/agent/runner/engine"
)

// VolumeUsers returns the running and paused containers that have all the labels and mount one of
// dirs. It inspects none, so a container that is slow to start or stop does not delay it.
func (d *Engine) VolumeUsers(ctx context.Context, labels map[string]string,
	dirs []string) ([]engine.VolumeUser, error) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()

	if err := d.connect(ctx); err != nil {
		return nil, err
	}

	list, err := d.api().ContainerList(ctx, container.ListOptions{Filters: labelFilter(labels)})
	if err != nil {
		return nil, fmt.Errorf("list containers: %w", classify(err))
	}

	var users []engine.VolumeUser
	for _, s := range list {
		mounts := slices.ContainsFunc(s.Mounts, func(m container.MountPoint) bool { return engine.IsInAny(bindSource(m.Source), dirs) })
		if !mounts {
			continue
		}
		user := engine.VolumeUser{ID: s.ID, Paused: s.State == engine.StatePaused}
		if len(s.Names) > 0 {
			user.Name = filepath.Base(s.Names[0])
		}
		users = append(users, user)
	}

	return users, nil
}

// bindSource returns the directory that a source from labelledBind stands for.
func bindSource(source string) string {
	if filepath.Base(filepath.Dir(source)) != bindLinksDir {
		return source
	}
	target, _ := os.Readlink(source)
	return cmp.Or(target, source)
}

// Terminate sends a container its stop signal, and neither waits for it nor removes it.
func (d *Engine) Terminate(ctx context.Context, id string) error {
	return d.changeState(ctx, "terminate", id, engine.StateExited, func(ctx context.Context) error {
		c, err := d.api().ContainerInspect(ctx, id)
		if err != nil {
			return err
		}
		return d.api().ContainerKill(ctx, id, cmp.Or(c.Config.StopSignal, "TERM"))
	})
}
