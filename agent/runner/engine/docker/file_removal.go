package docker

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
)

// noImageID is an ID that no image has.
var noImageID = "sha256:" + strings.Repeat("0", 64)

// RemoveAll is os.RemoveAll for a directory that containers have written to. dockerd removes what
// belongs to their users, which an unprivileged process cannot.
func (d *Engine) RemoveAll(ctx context.Context, dir string) error {
	if err := os.RemoveAll(dir); !errors.Is(err, fs.ErrPermission) {
		return err
	}
	if err := d.removeEntries(ctx, dir); err != nil {
		return fmt.Errorf("remove the files of containers in %s: %w", dir, err)
	}
	return os.RemoveAll(dir)
}

// removeEntries has dockerd replace each entry of dir with an empty file.
func (d *Engine) removeEntries(ctx context.Context, dir string) error {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return err
	}

	entries, err := os.ReadDir(dir)
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	for _, e := range entries {
		err = errors.Join(err, w.WriteHeader(&tar.Header{Typeflag: tar.TypeReg, Name: e.Name()}))
	}
	if err := errors.Join(err, w.Close(), d.connect(ctx)); err != nil {
		return err
	}

	return d.withHelperImage(ctx, noImageID, func(image imageConfig) error {
		return d.withHelper(ctx, image, dir, []mount.Mount{{Type: mount.TypeBind, Source: dir, Target: helperMount}}, func(id string) error {
			return classify(d.api().CopyToContainer(ctx, id, helperMount, &archive, container.CopyToContainerOptions{AllowOverwriteDirWithFile: true}))
		})
	})
}
