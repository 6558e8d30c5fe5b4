package docker

import (
	"archive/tar"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"slices"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"

	"orch/agent/runner/engine"
)

// AssignFiles gives the OwnedFiles of a spec to its user, as Run does. The container may be running.
func (d *Engine) AssignFiles(ctx context.Context, s engine.Spec) error {
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	if err := d.connect(ctx); err != nil {
		return err
	}

	image, err := d.resolveImage(ctx, s)
	if err != nil {
		return err
	}
	return d.chownFiles(ctx, containerPlan{Spec: s, image: image})
}

// chownFiles assigns the spec's OwnedFiles to the container's user. This needs a helper container,
// because only the image can resolve a user name and dockerd may be the only process that can
// change an owner.
func (d *Engine) chownFiles(ctx context.Context, p containerPlan) error {
	name := cmp.Or(p.User, p.image.user, "0")
	isRoot := name == "0" || name == "root"
	needsHelper := func(f engine.OwnedFile) bool { return !isRoot || !f.UnlessRoot || !p.hasOwnersForRoot(f) }
	if !slices.ContainsFunc(p.OwnedFiles, needsHelper) {
		return nil
	}

	dir := filepath.Dir(p.OwnedFiles[0].Path)
	mounts := []mount.Mount{{Type: mount.TypeBind, Source: dir, Target: helperMount}}

	// Nothing is staged, but withStaging removes the helpers that a crash has left.
	err := d.withStaging(ctx, filepath.Dir(dir), func(staged string) error {
		return d.withHelper(ctx, p.image, staged, mounts, func(id string) error {
			user, err := d.containerUser(ctx, id, p)
			if err != nil {
				return err
			}

			// The archive may be large, and has to be complete before dockerd replaces the files in it.
			archive, err := os.CreateTemp(dir, ".archive-")
			if err != nil {
				return err
			}
			defer archive.Close()

			if err := errors.Join(os.Remove(archive.Name()), archiveFiles(archive, p.OwnedFiles, user)); err != nil {
				return err
			}

			content := io.NewSectionReader(archive, 0, math.MaxInt64)
			return classify(d.api().CopyToContainer(ctx, id, helperMount, content, container.CopyToContainerOptions{}))
		})
	})
	if err != nil {
		return fmt.Errorf("set the owner of files: %w", err)
	}

	return nil
}

// hasOwnersForRoot reports whether a copy already has the owners that it needs in a container of root.
func (p containerPlan) hasOwnersForRoot(f engine.OwnedFile) bool {
	for _, kept := range f.Kept {
		if os.Geteuid() != 0 || !p.hasPrivileges() || kept.Mode&engine.Setgid != 0 {
			return false
		}
	}
	return true
}

// hasPrivileges reports whether root in the container can use the files of other users.
func (p containerPlan) hasPrivileges() bool {
	return slices.Contains(p.Capabilities, "DAC_OVERRIDE") || slices.Contains(p.Capabilities, "SETUID")
}

// containerUser resolves the user that a container starts as, in the account files of a helper.
func (d *Engine) containerUser(ctx context.Context, helper string, p containerPlan) (engine.User, error) {
	user, err := d.lookUpUser(ctx, helper, cmp.Or(p.User, p.image.user, "0"), p.Groups)
	user.Privileged = user.UID == 0 && p.hasPrivileges()
	return user, err
}

// archiveFiles writes a tar archive that replaces the files with copies that have their owners.
func archiveFiles(archive io.Writer, files []engine.OwnedFile, user engine.User) error {
	w := tar.NewWriter(archive)
	for _, f := range files {
		if f.UnlessRoot && user.UID == 0 && len(f.Kept) == 0 {
			continue
		}

		add := archiveFile
		if f.KeepModes {
			add = archiveCopy
		}
		if err := add(w, f, user); err != nil {
			return err
		}
	}

	return w.Close()
}

// archiveFile adds the entry that gives a file to the user, with its Mode.
func archiveFile(w *tar.Writer, f engine.OwnedFile, user engine.User) error {
	info, err := os.Stat(f.Path)
	if err != nil {
		return err
	}
	content, err := os.ReadFile(f.Path)
	if err != nil {
		return err
	}

	err = w.WriteHeader(&tar.Header{Name: filepath.Base(f.Path), Mode: int64(f.Mode), Uid: user.UID, Gid: user.GID,
		Size: int64(len(content)), ModTime: info.ModTime()})
	if err != nil {
		return err
	}

	_, err = w.Write(content)
	return err
}
