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
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"

	"orch/agent/runner/engine"
)

// chownFiles assigns the spec's OwnedFiles to the container's user. This needs a helper container,
// because only the image can resolve a user name and dockerd may be the only process that can
// change an owner.
func (d *Engine) chownFiles(ctx context.Context, p containerPlan) error {
	name := cmp.Or(p.User, p.image.user, "0")
	hasMode := slices.ContainsFunc(p.OwnedFiles, func(f engine.OwnedFile) bool { return !f.UnlessRoot })
	isRoot := name == "0" || name == "root"
	if len(p.OwnedFiles) == 0 || (isRoot && !hasMode) {
		return nil
	}

	dir := filepath.Dir(p.OwnedFiles[0].Path)
	mounts := []mount.Mount{{Type: mount.TypeBind, Source: dir, Target: helperMount}}

	// Nothing is staged, but withStaging removes the helpers that a crash has left.
	err := d.withStaging(ctx, filepath.Dir(dir), func(staged string) error {
		return d.withHelper(ctx, p.image, staged, mounts, func(id string) error {
			uid, gid, err := d.lookUpUser(ctx, id, name)
			if err != nil {
				return err
			}

			// The archive may be large, and has to be complete before dockerd replaces the files in it.
			archive, err := os.CreateTemp(dir, ".archive-")
			if err != nil {
				return err
			}
			defer archive.Close()

			if err := errors.Join(os.Remove(archive.Name()), archiveFiles(archive, p.OwnedFiles, uid, gid)); err != nil {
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

// archiveFiles writes a tar archive that replaces the files with copies of that owner.
func archiveFiles(archive io.Writer, files []engine.OwnedFile, uid, gid int) error {
	w := tar.NewWriter(archive)
	for _, f := range files {
		if f.UnlessRoot && uid == 0 {
			continue
		}

		if f.KeepModes {
			if err := archiveCopy(w, f.Path, uid, gid); err != nil {
				return err
			}
			continue
		}

		content, err := os.ReadFile(f.Path)
		if err != nil {
			return err
		}

		err = w.WriteHeader(&tar.Header{Name: filepath.Base(f.Path), Mode: int64(f.Mode), Uid: uid, Gid: gid,
			Size: int64(len(content)), ModTime: time.Now()})
		if _, werr := w.Write(content); err != nil || werr != nil {
			return errors.Join(err, werr)
		}
	}

	return w.Close()
}
