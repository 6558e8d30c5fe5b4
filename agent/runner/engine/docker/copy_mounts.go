package docker

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"

	"orch/agent/lib/filecopy"
	"orch/agent/runner/engine"
)

// fileMount is what is mounted at a path of a container. The zero value stands for its root file system.
type fileMount struct {
	target     string
	source     string // where it is now; empty unless it is a bind mount that can be used
	isReadOnly bool
	isInMemory bool // a tmpfs or a file system of the kernel, which Docker's archive API does not see
	isGone     bool
	isMoved    bool
	isLate     bool // it covers the placeholders below it; see linksTarget
}

// fileMounts are the mounts of a container.
type fileMounts struct {
	list         []fileMount
	hasAnonymous bool
}

func fileMountsOf(c container.InspectResponse, locate func(string) string) (mounts fileMounts) {
	add := func(target string, m fileMount) {
		m.target = path.Clean(withoutLinks(target))
		m.isLate = withoutLinks(target) != target
		mounts.list = append(mounts.list, m)
	}

	for _, m := range c.Mounts {
		mounts.hasAnonymous = mounts.hasAnonymous || isAnonymous(m)
		if m.Type != mount.TypeBind || m.Destination == linksTarget {
			continue
		}

		original := bindSource(m.Source)
		source := original
		if locate != nil {
			source = locate(original)
		}
		add(m.Destination, fileMount{source: source, isReadOnly: !m.RW, isGone: source == "", isMoved: source != original})
	}

	for target := range c.HostConfig.Tmpfs {
		add(target, fileMount{isInMemory: true})
	}
	for _, target := range []string{"/dev", "/proc", "/sys"} {
		add(target, fileMount{isInMemory: true})
	}

	return mounts
}

// at returns the mount that an absolute path without links is on.
func (ms fileMounts) at(name string) (found fileMount) {
	for _, m := range ms.list {
		if name != m.target && !isBelow(name, m.target) {
			continue
		}

		isDeeper := m.isLate == found.isLate && len(m.target) > len(found.target)
		if isDeeper || (m.isLate && !found.isLate) {
			found = m
		}
	}
	return found
}

// areInPlace reports whether Docker can, and may, mount what the container was created with.
func (ms fileMounts) areInPlace() bool {
	return !slices.ContainsFunc(ms.list, func(m fileMount) bool { return m.isMoved })
}

// forHelper returns the bind mounts that can be used.
func (ms fileMounts) forHelper() (binds []mount.Mount) {
	for _, m := range ms.list {
		if m.source != "" {
			binds = append(binds,
				mount.Mount{Type: mount.TypeBind, Source: m.source, Target: m.target, ReadOnly: m.isReadOnly})
		}
	}
	return binds
}

func (m fileMount) checkReadable(name string) error {
	if m.isInMemory {
		return filecopy.Errorf("%s is on a file system in memory (%s), which Docker cannot copy from or to: "+
			"use another directory, or pipe the file through 'orchctl exec'", name, m.target)
	}
	if m.isGone {
		return filecopy.Errorf("%s was on the mount %s, which this container no longer has: "+
			"copy it from the service's current container", name, m.target)
	}
	return nil
}

func (m fileMount) checkWritable(name string) error {
	if m.isReadOnly {
		return filecopy.Errorf("%s is on the read-only mount %s: change its source and run 'orchctl apply', or make it writable",
			name, m.target)
	}
	return m.checkReadable(name)
}

// withEmptyHelper calls use with a helper container that has only these mounts.
func (d *Engine) withEmptyHelper(ctx context.Context, mounts []mount.Mount, use func(id, staged string) error) error {
	// Nothing is staged, but withStaging removes the helpers that a crash has left.
	return d.withStaging(ctx, d.volumes.Dir, func(staged string) error {
		return d.withHelperImage(ctx, noImageID, func(image imageConfig) error {
			return d.withHelper(ctx, image, staged, mounts, func(id string) error { return use(id, staged) })
		})
	})
}

// withMountsOnly calls use with the container's mounts in a helper, which can be locked without harm.
func (f containerFiles) withMountsOnly(ctx context.Context, use func(containerFiles) error) error {
	return f.d.withEmptyHelper(ctx, f.mounts.forHelper(), func(id, _ string) error {
		f.id = id
		return use(f)
	})
}

// withCommitted calls use with a temporary copy of a stopped container that has only the mounts that can be used.
// Docker reads nothing from a container if the source of one of its mounts is missing.
func (f containerFiles) withCommitted(ctx context.Context, c engine.Container, use func(containerFiles) error) error {
	// The image is labelled with this helper, so that it is removed with it after a crash.
	return f.d.withEmptyHelper(ctx, nil, func(owner, staged string) (err error) {
		labels := map[string]string{}
		for key := range c.Labels {
			labels[key] = "" // the copy would inherit them, and pass for one of the node's containers
		}
		labels[helperImageLabel] = owner

		uncanceled := context.WithoutCancel(ctx) // Docker completes a canceled commit
		defer func() { err = errors.Join(err, f.d.removeFlattenedImage(uncanceled, owner)) }()

		options := container.CommitOptions{Config: &container.Config{Labels: labels}}
		committed, err := f.d.api().ContainerCommit(uncanceled, c.ID, options)
		if err != nil {
			return fmt.Errorf("make a temporary image of %s: %w", c.Name, classify(err))
		}

		image, err := f.d.inspectImage(ctx, committed.ID)
		if err != nil {
			return err
		}
		image.hasRelativeVolume = false // a flattened helper would lack the mounts

		return f.d.withHelper(ctx, image, staged, f.mounts.forHelper(), func(id string) error {
			f.id = id
			return use(f)
		})
	})
}
