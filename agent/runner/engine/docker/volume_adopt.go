package docker

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"sync"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/mount"

	"orch/agent/lib/disk"
	"orch/agent/runner/engine"
)

// Earlier releases left the VOLUMEs of an image to Docker, so containers that they started have
// anonymous volumes. Adoption copies those to where the next container expects the data.

// A record in adoptedDir, named after an anonymous volume, marks that volume as handled. It keeps a
// stopped container from being adopted twice, and is removed with the container.
const (
	adoptedDir   = ".adopted"
	recordCopied = "copied"
	recordLeft   = "left in Docker"
)

// adoptionGroup tracks the copies in progress. They outlive the call that started them, because a
// large volume takes longer than callers wait.
type adoptionGroup struct {
	mu      sync.Mutex
	running map[string]*adoptionJob // by container ID
}

type adoptionJob struct {
	cancel context.CancelFunc
	done   chan struct{}
	err    error
}

// join starts adopt unless it is already running for this container, and waits for it to finish.
func (all *adoptionGroup) join(ctx context.Context, id string, adopt func(context.Context) error) error {
	all.mu.Lock()
	a := all.running[id]
	if a == nil {
		jobCtx, cancel := context.WithCancel(context.WithoutCancel(ctx))
		a = &adoptionJob{cancel: cancel, done: make(chan struct{})}
		if all.running == nil {
			all.running = map[string]*adoptionJob{}
		}

		all.running[id] = a
		go func() {
			defer cancel()
			a.err = adopt(jobCtx)
			all.mu.Lock()
			defer all.mu.Unlock()
			delete(all.running, id)
			close(a.done)
		}()
	}
	all.mu.Unlock()

	select {
	case <-a.done:
		return a.err
	case <-ctx.Done():
		return fmt.Errorf("the copy is still in progress: %w", context.Cause(ctx))
	}
}

// cancelAll cancels the copies and waits for them.
func (all *adoptionGroup) cancelAll() {
	var done []chan struct{}
	all.mu.Lock()
	for _, a := range all.running {
		a.cancel()
		done = append(done, a.done)
	}
	all.mu.Unlock()
	for _, ch := range done {
		<-ch
	}
}

// hasAnonymous reports whether a container may have data that needs adoption.
func (d *Engine) hasAnonymous(c engine.Container, mounts []container.MountPoint) bool {
	return c.State != engine.StateCreated && slices.ContainsFunc(mounts, isAnonymous) &&
		d.volumes.keepDir(c.Labels) != ""
}

// isAnonymous reports whether m is an anonymous volume. orch never mounts named Docker volumes, so
// every Docker volume is one.
func isAnonymous(m container.MountPoint) bool { return m.Type == mount.TypeVolume }

// AdoptVolumes kills a container that has AnonymousVolumes and copies their data to where its
// replacement will find it. The container is not removed. Kill and Stop also do this, and remove
// nothing if it fails. A copy that outlasts ctx continues until Close, and the next call waits for
// it.
func (d *Engine) AdoptVolumes(ctx context.Context, id string) error {
	_, err := d.adoptVolumes(ctx, id)
	return err
}

// adoptVolumes returns the names of the anonymous volumes that now have a record.
func (d *Engine) adoptVolumes(ctx context.Context, id string) (names []string, err error) {
	if d.volumes.KeepIn == nil {
		return nil, nil
	}

	timeoutCtx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()

	if err := d.connect(timeoutCtx); err != nil {
		return nil, err
	}

	c, err := d.inspectOrList(timeoutCtx, id)
	if errdefs.IsNotFound(err) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("inspect %.64s: %w", id, classify(err))
	}
	if c.State.Status == container.StateRemoving || !d.hasAnonymous(engine.Container{State: c.State.Status, Labels: c.Config.Labels}, c.Mounts) {
		return nil, nil
	}

	layout := layoutOf(c)
	// Docker gives a VOLUME with a relative path an anonymous volume even beneath a mount of ours.
	anonymous := slices.DeleteFunc(slices.Clone(c.Mounts), func(m container.MountPoint) bool {
		return !isAnonymous(m) || layout.covers(path.Join("/", m.Destination))
	})

	if err := d.killAndWait(timeoutCtx, c.ID); err != nil {
		return nil, err
	}

	err = d.adoptions.join(ctx, c.ID, func(ctx context.Context) error {
		for _, m := range anonymous {
			if err := d.adoptVolume(ctx, c, m); err != nil {
				return fmt.Errorf("%s (Docker volume %s): %w; to continue without this data, 'docker rm' the container, which keeps the volume",
					m.Destination, m.Name, err)
			}
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("adopt anonymous volumes of %s, which is kept until this succeeds: %w", path.Base(c.Name), err)
	}

	for _, m := range anonymous {
		names = append(names, m.Name)
	}

	return names, nil
}

// layoutOf returns the bind mounts and tmpfs paths of an existing container.
func layoutOf(c container.InspectResponse) (l volumeLayout) {
	for _, m := range c.Mounts {
		if m.Type == mount.TypeBind {
			l.mounts = append(l.mounts, engine.Mount{Source: m.Source, Target: m.Destination, ReadOnly: !m.RW})
		}
	}
	l.tmpfs = slices.AppendSeq(l.tmpfs, maps.Keys(c.HostConfig.Tmpfs))
	return l
}

// killAndWait kills a container's process, if it has one, and waits until Docker has seen it exit.
func (d *Engine) killAndWait(ctx context.Context, id string) error {
	killErr := d.api().ContainerKill(ctx, id, "KILL") // fails if it has already exited
	exited, failed := d.api().ContainerWait(ctx, id, container.WaitConditionNotRunning)
	select {
	case <-exited:
		return nil
	case err := <-failed:
		return fmt.Errorf("wait for %.12s to exit: %w", id, errors.Join(classify(err), killErr))
	}
}

func (d *Engine) recordPath(volume string) string {
	return filepath.Join(d.volumes.Dir, adoptedDir, volume)
}

// adoptVolume copies one anonymous volume of an exited container. If the destination already has
// data, both are kept and the anonymous volume stays in Docker.
func (d *Engine) adoptVolume(ctx context.Context, c container.InspectResponse, m container.MountPoint) error {
	if !isMissing(d.recordPath(m.Name)) {
		return nil
	}

	target := path.Join("/", m.Destination)
	kept := keptMount(d.volumes.keepDir(c.Config.Labels), target).Source
	parent := filepath.Dir(kept)
	subpath := filepath.Base(kept)
	sibling := kept
	var err error

	// Docker does not distinguish a volume from a writable host mount, but only volumes are in Dir.
	if n, nested := layoutOf(c).enclosingVolume(target); nested && isBelow(n.volume.Source, d.volumes.Dir) {
		parent = n.volume.Source
		subpath = n.subpath()
		sibling = n.volume.Source
		err = d.checkNestedFree(ctx, n)
	}
	if err == nil && stateBelow(parent, subpath) == dirOccupied {
		err = errOccupied
	}

	log := d.volumes.log().With("container", path.Base(c.Name), "path", target, "docker_volume", m.Name,
		"directory", filepath.Join(parent, subpath))
	if err == nil {
		log.Info("adopting an anonymous volume")
		err = d.withStaging(ctx, filepath.Dir(sibling), func(staged string) error {
			copyWith := func(image imageConfig) error { return d.copyVolume(ctx, image, m.Name, staged) }
			if err := d.withHelperImage(ctx, c.Image, copyWith); err != nil {
				return err
			}
			if err := renameBelow(staged, parent, subpath); err != nil {
				return err
			}
			return disk.SyncFileSystemOrAll(filepath.Dir(sibling))
		})
	}

	record := recordCopied
	if errors.Is(err, errOccupied) {
		log.Warn("an anonymous volume was not adopted and stays in Docker: copy what you need from it, then remove it with 'docker volume rm'",
			"reason", err)
		record = recordLeft
	} else if err != nil {
		return err
	}

	if err := os.MkdirAll(filepath.Join(d.volumes.Dir, adoptedDir), 0o700); err != nil {
		return err
	}

	return os.WriteFile(d.recordPath(m.Name), []byte(record), 0o600)
}

// checkNestedFree returns errOccupied if the path of a nested VOLUME must not be filled. Replacing
// the mount point of a running container would detach that container's own anonymous volume.
func (d *Engine) checkNestedFree(ctx context.Context, n nestedVolume) error {
	if isMissing(n.volume.Source) {
		return fmt.Errorf("volume %s is gone, or %w", n.volume.Source, errOccupied)
	}
	holders, err := d.anonymousHolders(ctx, n)
	for _, c := range holders {
		if c.State == engine.StateRunning || c.State == engine.StatePaused {
			return fmt.Errorf("%w: container %.12s still runs with its own copy", errOccupied, c.ID)
		}
	}
	return err
}

// anonymousHolders lists the containers that have the same volume and, at the nested VOLUME, an
// anonymous volume that will be adopted.
func (d *Engine) anonymousHolders(ctx context.Context, n nestedVolume) ([]container.Summary, error) {
	list, err := d.api().ContainerList(ctx, container.ListOptions{All: true, Filters: filters.NewArgs(filters.Arg("volume", n.target))})
	if err != nil {
		return nil, fmt.Errorf("list containers: %w", classify(err))
	}
	return slices.DeleteFunc(list, func(c container.Summary) bool {
		sameVolume := slices.ContainsFunc(c.Mounts, func(m container.MountPoint) bool { return m.Source == n.volume.Source })
		waiting := slices.ContainsFunc(c.Mounts, func(m container.MountPoint) bool {
			return isAnonymous(m) && m.Destination == n.target && isMissing(d.recordPath(m.Name))
		})
		return !sameVolume || !waiting || !d.hasAnonymous(engine.Container{State: c.State, Labels: c.Labels}, c.Mounts)
	}), nil
}

// copyVolume makes dockerd copy a Docker volume into a staging directory, and flushes it. It needs
// two helpers, because Docker locks a container while it reads from it.
func (d *Engine) copyVolume(ctx context.Context, image imageConfig, volume, staged string) error {
	source := mount.Mount{Type: mount.TypeVolume, Source: volume, Target: helperMount, VolumeOptions: &mount.VolumeOptions{NoCopy: true}}
	destination := mount.Mount{Type: mount.TypeBind, Source: staged, Target: helperMount}
	err := d.withHelper(ctx, image, staged, []mount.Mount{source}, func(from string) error {
		return d.withHelper(ctx, image, staged, []mount.Mount{destination}, func(to string) error {
			archive, _, err := d.api().CopyFromContainer(ctx, from, helperMount)
			if err != nil {
				return err
			}
			defer archive.Close()
			return d.api().CopyToContainer(ctx, to, "/", archive, container.CopyToContainerOptions{})
		})
	})
	if err != nil {
		return fmt.Errorf("copy: %w", err)
	}
	return disk.SyncFileSystemOrAll(filepath.Dir(staged))
}

// releaseAdopted removes the copied anonymous volumes of a removed container, and the records of
// all its anonymous volumes.
func (d *Engine) releaseAdopted(ctx context.Context, names []string) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), changeTimeout)
	defer cancel()
	for _, name := range names {
		if record, _ := os.ReadFile(d.recordPath(name)); string(record) == recordCopied {
			if err := d.api().VolumeRemove(ctx, name, false); err != nil && !errdefs.IsNotFound(err) {
				d.volumes.log().Warn("failed to remove adopted volume: remove it with 'docker volume rm'",
					"docker_volume", name, "reason", err)
			}
		}
		os.Remove(d.recordPath(name)) // a leftover record is harmless
	}
}
