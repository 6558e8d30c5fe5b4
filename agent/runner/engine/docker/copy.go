package docker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"

	"orch/agent/lib/disk"
	"orch/agent/lib/filecopy"
	"orch/agent/runner/engine"
)

// Docker locks a container while it copies files: the container can then be neither inspected nor stopped, and runs
// no command. So no copy keeps that lock at the speed of a network. A mount is read through a helper container, and
// everything else passes through a spool on the node's disk.

// containerFiles is the file system of a container, as Docker's archive API shows it.
type containerFiles struct {
	d              *Engine
	id             string
	mounts         fileMounts
	isRootReadOnly bool
}

// openFiles returns the container too, as it is before a copy locks it.
func (d *Engine) openFiles(ctx context.Context, access engine.FileAccess) (containerFiles, engine.Container, error) {
	c, err := d.Inspect(ctx, access.ID)
	if err != nil {
		return containerFiles{}, c, err
	}

	inspected, err := d.api().ContainerInspect(ctx, c.ID)
	if err != nil {
		return containerFiles{}, c, fmt.Errorf("inspect %s: %w", c.Name, classify(err))
	}

	return containerFiles{
		d: d, id: c.ID, mounts: fileMountsOf(inspected, access.Locate),
		isRootReadOnly: inspected.HostConfig.ReadonlyRootfs,
	}, c, nil
}

// ReadFiles writes the archive of a path in a container, which need not run. See package filecopy for its form.
func (d *Engine) ReadFiles(ctx context.Context, access engine.FileAccess, name string, w io.Writer) error {
	files, c, err := d.openFiles(ctx, access)
	if err != nil {
		return err
	}

	relay := func(r io.Reader) error { return filecopy.Relay(w, r, filecopy.TopOf(name)) }
	if !files.mounts.areInPlace() {
		return files.withCommitted(ctx, c, func(committed containerFiles) error {
			resolved, err := committed.resolveSource(ctx, name)
			if err != nil {
				return err
			}
			return committed.read(ctx, resolved, relay)
		})
	}

	unlock := d.copyLocks.record(c)
	defer unlock()

	resolved, err := files.resolveSource(ctx, name)
	if err != nil {
		return err
	}

	if files.mounts.at(resolved).source != "" && !files.mounts.hasAnonymous {
		unlock()
		return files.withMountsOnly(ctx, func(helper containerFiles) error { return helper.read(ctx, resolved, relay) })
	}

	var spool *filecopy.Spool
	err = files.read(ctx, resolved, func(r io.Reader) (err error) {
		spool, err = filecopy.NewSpool(d.volumes.Dir, r)
		return err
	})
	unlock()
	if err != nil {
		return err
	}
	defer spool.Close()

	return relay(spool.Reader())
}

func (f containerFiles) read(ctx context.Context, resolved string, use func(io.Reader) error) error {
	r, err := f.Archive(ctx, resolved)
	if errors.Is(err, fs.ErrNotExist) {
		return filecopy.Errorf("%s does not exist", resolved)
	}
	if err != nil {
		return err
	}
	defer r.Close()

	err = use(r)
	if errors.Is(err, filecopy.ErrTruncated) {
		return fmt.Errorf("%w, perhaps because a file changed while it was read: copy it again", err)
	}
	return err
}

// CheckDestination refuses a path that no copy can be written to, so that none is sent in vain.
func (d *Engine) CheckDestination(ctx context.Context, access engine.FileAccess, dest string) error {
	return d.withDestination(ctx, access, dest, func(files containerFiles, resolved string) error {
		if files.mounts.at(resolved).target == "" { // the copy may be meant for a mount below it
			return nil
		}
		return files.mounts.at(resolved).checkWritable(resolved)
	})
}

func (d *Engine) withDestination(
	ctx context.Context, access engine.FileAccess, dest string, use func(files containerFiles, resolved string) error,
) error {
	files, c, err := d.openFiles(ctx, access)
	if err != nil {
		return err
	}
	if !files.mounts.areInPlace() {
		return filecopy.Error("a volume or mount of this stopped container has moved or was removed: start the service first")
	}

	defer d.copyLocks.record(c)()

	resolved, _, err := files.resolve(ctx, dest, followLast)
	if err != nil {
		return err
	}
	return use(files, resolved)
}

// WriteFiles extracts an archive in a container, which need not run, and syncs the files. It returns the plan that it
// has carried out, and the source of the mount that has the copy, if there is one. req.Resolved is filled in here.
func (d *Engine) WriteFiles(
	ctx context.Context, access engine.FileAccess, req filecopy.Request, spool *filecopy.Spool,
) (plan *filecopy.Incoming, source string, err error) {
	var dir string
	err = d.withDestination(ctx, access, req.Dest, func(files containerFiles, resolved string) (err error) {
		req.Resolved = resolved
		if plan, err = filecopy.Plan(ctx, spool.Reader, files, req); err != nil {
			return err
		}

		source = files.mounts.at(plan.Dir).source
		dir = cmp.Or(source, d.Root())
		if err := filecopy.CheckSpace(dir, plan.Summary.Bytes); err != nil {
			return err
		}

		// Docker replaces each file in place, so an extraction that has begun is never interrupted.
		extract := func(into containerFiles) error { return into.extract(context.WithoutCancel(ctx), plan) }
		if files.isRootReadOnly && files.mounts.at(plan.Dir).isLate { // Docker takes it for a part of the root
			return files.withMountsOnly(ctx, extract)
		}
		return extract(files)
	})
	if err != nil {
		return nil, "", err
	}

	// A volume may be below dir.
	err = errors.Join(disk.SyncFileSystemOrAll(dir), disk.SyncFileSystemOrAll(d.volumes.Dir))
	return plan, source, err
}

func (f containerFiles) extract(ctx context.Context, plan *filecopy.Incoming) error {
	r, w := io.Pipe()
	written := make(chan error, 1)
	go func() {
		err := plan.WriteArchive(w)
		w.CloseWithError(err)
		written <- err
	}()

	// Docker may stop reading at the end marker, and the client closes a body that it can.
	err := f.d.api().CopyToContainer(ctx, f.id, plan.Dir, io.NopCloser(r), container.CopyToContainerOptions{})
	if err == nil {
		_, _ = io.Copy(io.Discard, r) // the writer reports its own error
	}
	r.Close()

	if err := cmp.Or(err, <-written); err != nil {
		return fmt.Errorf("extract the files, of which some may be incomplete: %w", classify(err))
	}
	return nil
}

// Archive implements filecopy.Destination.
func (f containerFiles) Archive(ctx context.Context, name string) (io.ReadCloser, error) {
	r, _, err := f.d.api().CopyFromContainer(ctx, f.id, name)
	if err != nil {
		return nil, f.classifyPathError(ctx, name, err)
	}
	return r, nil
}

// classifyPathError tells a missing path from a missing container, for which Docker has the same error.
func (f containerFiles) classifyPathError(ctx context.Context, name string, err error) error {
	if !errdefs.IsNotFound(err) {
		return fmt.Errorf("read %s: %w", name, classify(err))
	}

	inspected, err := f.d.api().ContainerInspect(ctx, f.id)
	if err != nil {
		return fmt.Errorf("read %s: %w", name, classify(err))
	}
	if inspected.State.Status == container.StateRemoving { // Docker deletes the files first
		return fmt.Errorf("read %s: %w", name, engine.ErrNotFound)
	}
	return fs.ErrNotExist
}

// CheckWritable implements filecopy.Destination.
func (f containerFiles) CheckWritable(name string) error {
	m := f.mounts.at(name)
	if m.target == "" && f.isRootReadOnly {
		return filecopy.Errorf("%s is on the container's read-only file system: copy into one of its volumes", name)
	}
	if m.target == name && m.source != "" {
		return filecopy.Errorf("%s is a mounted file: change its source, and run 'orchctl apply'", name)
	}
	return m.checkWritable(name)
}

// linkRule says what becomes of a link at the end of a path.
type linkRule int

const (
	keepLast linkRule = iota
	followLast
)

// resolveSource follows a link at the end of the path only if a slash follows it.
func (f containerFiles) resolveSource(ctx context.Context, name string) (string, error) {
	rule := keepLast
	if filecopy.NamesDirectory(name) {
		rule = followLast
	}

	resolved, stat, err := f.resolve(ctx, name, rule)
	switch {
	case err != nil:
		return "", err
	case stat == nil:
		return "", filecopy.Errorf("%s does not exist", path.Join("/", name))
	case rule == followLast && !stat.Mode.IsDir():
		return "", filecopy.Errorf("%s is not a directory", resolved)
	}
	return resolved, nil
}

// resolve returns the absolute path without links, which says what mount it is on. stat is nil if its last element
// does not exist.
func (f containerFiles) resolve(ctx context.Context, name string, rule linkRule) (string, *container.PathStat, error) {
	resolved, stat := "/", &container.PathStat{Mode: fs.ModeDir}

	elements := strings.FieldsFunc(path.Join("/", name), func(r rune) bool { return r == '/' })
	for i, element := range elements {
		if stat == nil || !stat.Mode.IsDir() {
			return "", nil, filecopy.Errorf("the directory %s does not exist", resolved)
		}

		var err error
		resolved = path.Join(resolved, element)
		if stat, err = f.stat(ctx, resolved); err != nil {
			return "", nil, err
		}

		isKept := rule == keepLast && i == len(elements)-1
		if stat == nil || stat.LinkTarget == "" || isKept {
			continue
		}

		resolved = withoutLinks(stat.LinkTarget) // Docker has resolved the whole chain
		if stat, err = f.stat(ctx, resolved); err != nil {
			return "", nil, err
		}
	}

	return resolved, stat, f.mounts.at(resolved).checkReadable(resolved)
}

// stat returns nil if the path does not exist.
func (f containerFiles) stat(ctx context.Context, name string) (*container.PathStat, error) {
	stat, err := f.d.api().ContainerStatPath(ctx, f.id, name)
	if err == nil {
		return &stat, nil
	}

	if err := f.classifyPathError(ctx, name, err); !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	return nil, f.mounts.at(name).checkReadable(name)
}
