package docker

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"

	"orch/agent/lib/disk"
	"orch/agent/runner/engine"
)

// Halt kills a container, even if it is paused, and returns once it can start again. It succeeds if the container
// has exited or does not exist.
func (d *Engine) Halt(ctx context.Context, id string) error {
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	if err := d.connect(ctx); err != nil {
		return err
	}

	if err := d.killAndWait(ctx, id); err != nil && !errors.Is(err, engine.ErrNotFound) {
		return err
	}
	return nil
}

// Restart gives a container that has exited the name of s, and starts it again with its files. It applies nothing
// else of s but the network. The container stays if that fails.
func (d *Engine) Restart(ctx context.Context, id string, s engine.Spec) (engine.Container, error) {
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()

	if err := d.restart(ctx, id, s); err != nil {
		return engine.Container{}, fmt.Errorf("restart %s: %w", s.Name, err)
	}
	return d.Inspect(ctx, id)
}

func (d *Engine) restart(ctx context.Context, id string, s engine.Spec) error {
	if err := d.connect(ctx); err != nil {
		return err
	}

	unlock, err := d.names.Lock(ctx, s.Name)
	if err != nil {
		return err
	}
	defer unlock()

	c, err := d.api().ContainerInspect(ctx, id)
	if err != nil {
		return fmt.Errorf("inspect: %w", classify(err))
	}

	for _, m := range s.Mounts {
		if m.IsVolume() && isMissing(m.Source) { // only a new container fills it from the image
			return fmt.Errorf("the directory of its volume at %s is gone", m.Target)
		}
	}

	if err := d.rejoinNetwork(ctx, c, s.Network); err != nil {
		return fmt.Errorf("join network %.12s: %w", s.Network, classify(err))
	}

	if c.Name != "/"+s.Name {
		if err := d.api().ContainerRename(ctx, id, s.Name); err != nil {
			return fmt.Errorf("rename: %w", d.classifyRename(ctx, s.Name, err))
		}
	}

	return explainMissingMount(s, d.start(ctx, id))
}

// explainMissingMount marks a failed start that a new container would share, as while a disk is not mounted yet.
// It reads Docker's text, because the error has no type of its own and orchd's unit hides some host paths.
func explainMissingMount(s engine.Spec, err error) error {
	for _, m := range s.Mounts {
		if err != nil && m.MustExist && strings.Contains(err.Error(), m.Source) {
			return engine.SpecError{Advice: fmt.Sprintf("mounts: cannot mount %s: create it on that node", m.Source), Err: err}
		}
	}
	return err
}

// classifyRename looks for the holder of the name, because the type of that error depends on Docker's version.
func (d *Engine) classifyRename(ctx context.Context, name string, err error) error {
	if _, inspectErr := d.api().ContainerInspect(ctx, name); inspectErr == nil || errdefs.IsConflict(err) {
		return fmt.Errorf("%w: %w", engine.ErrNameTaken, err)
	}
	return classify(err)
}

// rejoinNetwork connects a stopped container to a network that has been created again since it ran, as after the
// sleep of a preview or 'docker network prune'.
func (d *Engine) rejoinNetwork(ctx context.Context, c container.InspectResponse, networkID string) error {
	if networkID == "" || c.NetworkSettings == nil {
		return nil
	}

	for _, endpoint := range c.NetworkSettings.Networks {
		if endpoint.NetworkID == networkID {
			return nil
		}
	}

	for name := range c.NetworkSettings.Networks {
		if err := d.api().NetworkDisconnect(ctx, name, c.ID, true); err != nil {
			return err
		}
	}
	return d.api().NetworkConnect(ctx, networkID, c.ID, nil)
}

// SyncContainers writes the existing containers to disk, and whatever they mount from filesDir.
func (d *Engine) SyncContainers(filesDir string) error {
	for _, dir := range append(d.DataDirs(), filesDir) {
		if err := disk.SyncFileSystemOrAll(dir); err != nil {
			return err
		}
	}
	return nil
}
