package docker

import (
	"archive/tar"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/moby/sys/user"
	"golang.org/x/sys/unix"

	"orch/agent/lib/disk"
	"orch/agent/runner/engine"
)

// orchd may be unprivileged, and its systemd unit forbids setgid bits and file capabilities. So
// dockerd writes all content of a new volume, through helper containers that are never started.
const (
	stagingPrefix = ".seed-"
	// helperLabel marks a helper container. Its value is the parent of its staging directory.
	helperLabel = "orch.seeds"
	// helperMount is where a helper container has the directory that is copied from or to.
	helperMount = "/.orch-volume"
	// untouchedMode is a mode that no image uses. A staging directory keeps it if Docker finds
	// nothing to copy.
	untouchedMode = fs.ModeDir | fs.ModeSticky | 0o701
	// maxAccountFile limits how much of an image's /etc/passwd and /etc/group is read, in bytes.
	maxAccountFile = 4 << 20
)

// withStaging calls use with a new directory in parent, and removes it unless use has renamed it.
// Every caller holds a shared lock on parent. The last one to finish removes what a crashed process
// has left.
func (d *Engine) withStaging(ctx context.Context, parent string, use func(staged string) error) error {
	if err := os.MkdirAll(parent, 0o700); err != nil {
		return err
	}

	if d.volumes.Dir != "" {
		if err := restrictToOwner(d.volumes.Dir); err != nil && !errors.Is(err, fs.ErrNotExist) {
			d.volumes.log().Warn("other users of this host may be able to read volumes: give the volume directory mode 0700", "reason", err)
		}
	}

	lock, err := os.Open(parent)
	if err != nil {
		return err
	}
	defer lock.Close()

	if err := unix.Flock(int(lock.Fd()), unix.LOCK_SH); err != nil {
		return fmt.Errorf("lock %s: %w", parent, err)
	}

	staged, err := os.MkdirTemp(parent, stagingPrefix)
	if err != nil {
		return err
	}
	err = use(staged)

	cleanupErr := os.RemoveAll(staged)
	if unix.Flock(int(lock.Fd()), unix.LOCK_EX|unix.LOCK_NB) == nil {
		cleanupErr = d.removeLeftovers(context.WithoutCancel(ctx), parent)
	}
	if cleanupErr != nil {
		d.volumes.log().Warn("failed to remove temporary copies of a volume", "directory", parent, "reason", cleanupErr)
	}

	return err
}

func (d *Engine) removeLeftovers(ctx context.Context, parent string) error {
	helpers, err := d.List(ctx, map[string]string{helperLabel: parent})
	for _, c := range helpers {
		err = errors.Join(err, d.remove(ctx, c.ID, removeVolumes))
	}
	if err != nil {
		return err
	}
	entries, err := os.ReadDir(parent)
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), stagingPrefix) {
			err = errors.Join(err, os.RemoveAll(filepath.Join(parent, e.Name())))
		}
	}
	for _, c := range helpers {
		err = errors.Join(err, d.removeFlattenedImage(ctx, c.ID))
	}
	return err
}

// withHelper calls use with a container that has these mounts and never runs.
func (d *Engine) withHelper(ctx context.Context, image imageConfig, staged string, mounts []mount.Mount, use func(id string) error) error {
	host := &container.HostConfig{Mounts: mounts, NetworkMode: "none", Tmpfs: map[string]string{}}
	for _, target := range image.volumes {
		host.Tmpfs[target] = "" // otherwise Docker would fill an anonymous volume
	}

	for _, m := range mounts {
		delete(host.Tmpfs, filepath.Clean(m.Target))
	}

	cfg := &container.Config{Image: image.id, Entrypoint: []string{"/never-started"}, WorkingDir: "/",
		Labels: map[string]string{helperLabel: filepath.Dir(staged)}}

	// Docker completes a canceled create, and the container's ID would be lost.
	createCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), changeTimeout)
	defer cancel()

	created, err := d.api().ContainerCreate(createCtx, cfg, host, nil, nil, "")
	if err != nil {
		return fmt.Errorf("create helper container: %w", classifyCreate(err))
	}

	if image.hasRelativeVolume && !d.canCopyFiles(ctx, created.ID) {
		err = d.withFlattenedHelper(ctx, created.ID, staged, mounts, use)
	} else {
		err = use(created.ID)
	}

	return errors.Join(err, d.remove(context.WithoutCancel(ctx), created.ID, removeVolumes))
}

// seedVolume fills a staging directory in parent with what the image has at target, and calls publish
// to rename it.
func (d *Engine) seedVolume(ctx context.Context, p containerPlan, target, parent string, publish func(staged string) error) error {
	return d.withStaging(ctx, parent, func(staged string) error {
		if err := os.Chmod(staged, untouchedMode); err != nil {
			return err
		}

		// Docker populates volumes but not bind mounts, so this is a volume that binds the directory.
		bound := &mount.Driver{Name: "local", Options: map[string]string{"type": "none", "o": "bind", "device": staged}}
		mounts := []mount.Mount{
			{
				Type: mount.TypeVolume, Target: target,
				VolumeOptions: &mount.VolumeOptions{DriverConfig: bound, NoCopy: p.layout.mountAt(target).NoCopy},
			},
			{Type: mount.TypeBind, Source: staged, Target: helperMount},
		}
		setOwner := func(id string) error { return d.setOwner(ctx, id, staged, p, p.layout.mountAt(target)) }
		if err := d.withHelper(ctx, p.image, staged, mounts, setOwner); err != nil {
			return err
		}

		// Docker syncs nothing that it copies, and a volume is filled only once.
		if err := disk.SyncTree(staged); err != nil {
			return err
		}
		if err := publish(staged); err != nil {
			return err
		}

		return disk.SyncDir(parent)
	})
}

// setOwner assigns the root of a new volume to the spec's user. If the image lacks the path, it
// goes to the user that the container runs as, with Docker's mode 0755. The mount may override both.
func (d *Engine) setOwner(ctx context.Context, helper, staged string, p containerPlan, m engine.Mount) error {
	info, err := os.Stat(staged)
	if err != nil {
		return err
	}

	stat := info.Sys().(*syscall.Stat_t)
	root := engine.Ownership{UID: int(stat.Uid), GID: int(stat.Gid), Mode: int64(stat.Mode&0o7777 | 0o700)}
	isFromImage := info.Mode() != untouchedMode
	isDeclared := m.Owner != "" || m.Mode != 0
	if !isFromImage {
		root.Mode = 0o755
	}

	if !isFromImage || p.User != "" {
		if root.UID, root.GID, err = d.defaultOwner(ctx, helper, p); err != nil {
			return err
		}
	} else if !isDeclared {
		return nil
	}

	if isDeclared {
		user, err := d.containerUser(ctx, helper, p)
		if err != nil {
			return err
		}
		root = admitToVolume(engine.OwnershipOf(m.Owner, m.Mode).Or(root), user, m.Access())
	}

	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	header := &tar.Header{Typeflag: tar.TypeDir, Name: helperMount[1:], Mode: root.Mode, Uid: root.UID, Gid: root.GID,
		ModTime: info.ModTime()}
	if err := errors.Join(w.WriteHeader(header), w.Close()); err != nil {
		return err
	}
	if err := d.api().CopyToContainer(ctx, helper, "/", &archive, container.CopyToContainerOptions{}); err != nil {
		return fmt.Errorf("set owner %d:%d: %w", root.UID, root.GID, classify(err))
	}

	return nil
}

// defaultOwner returns the IDs of the container's user for a new volume.
func (d *Engine) defaultOwner(ctx context.Context, helper string, p containerPlan) (uid, gid int, err error) {
	uid, gid, numeric := engine.NumericUser(p.User)
	name := cmp.Or(p.User, p.image.user)
	if numeric || name == "" {
		return uid, gid, nil
	}

	found, err := d.lookUpUser(ctx, helper, name, nil)
	return found.UID, found.GID, err
}

// admitToVolume opens the root of a volume to a user who would be locked out of it. An owner other than root stays,
// because another service may run as that owner, and its groups are unknown. The user then gets the group.
func admitToVolume(root engine.Ownership, user engine.User, access engine.Access) engine.Ownership {
	if !user.IsLockedOut(root, access) {
		return root
	}

	if root.UID == 0 {
		root.UID = user.UID
		return root
	}

	if !slices.Contains(user.Groups, root.GID) {
		root.GID = user.GID
	}
	root.Mode |= int64(access) << 3
	return root
}

// lookUpUser resolves USER or USER:GROUP, and further groups, in a container's own account files, as Docker does.
func (d *Engine) lookUpUser(ctx context.Context, id, name string, groups []string) (engine.User, error) {
	passwd, err := d.readFile(ctx, id, "/etc/passwd")
	if err != nil {
		return engine.User{}, err
	}
	group, err := d.readFile(ctx, id, "/etc/group")
	if err != nil {
		return engine.User{}, err
	}

	found, err := user.GetExecUser(name, nil, bytes.NewReader(passwd), bytes.NewReader(group))
	if err != nil {
		return engine.User{}, explainUserError(err)
	}

	added, _ := user.GetAdditionalGroups(groups, bytes.NewReader(group)) // the start reports an unknown group
	return engine.User{UID: found.Uid, GID: found.Gid, Groups: append(found.Sgids, added...)}, nil
}

// readFile returns a file of a container. A missing file is empty.
func (d *Engine) readFile(ctx context.Context, id, name string) ([]byte, error) {
	r, stat, err := d.api().CopyFromContainer(ctx, id, name)
	if err == nil && stat.LinkTarget != "" { // Docker has resolved the whole chain
		r.Close()
		r, _, err = d.api().CopyFromContainer(ctx, id, stat.LinkTarget)
	}
	if errdefs.IsNotFound(err) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read %s of the image: %w", name, classify(err))
	}
	defer r.Close()
	archive := tar.NewReader(r)
	if _, err := archive.Next(); err != nil {
		return nil, fmt.Errorf("read %s of the image: %w", name, err)
	}
	return io.ReadAll(io.LimitReader(archive, maxAccountFile))
}
