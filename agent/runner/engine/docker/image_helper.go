package docker

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/docker/docker/api/types/image"
	"github.com/docker/docker/api/types/mount"

	"orch/agent/runner/engine"
)

const (
	// helperImageLabel marks a temporary image. Its value is the ID of the helper that it copies, or noHelper.
	helperImageLabel = "orch.helper"
	noHelper         = "true"
	// emptyArchiveSize is the size of a tar archive without entries: two blocks of zeros.
	emptyArchiveSize = 1024
)

// withHelperImage calls use with an image to create helper containers from: the image with this ID,
// or a temporary empty one if that no longer exists. A container can outlive its image, for example
// when the containerd image store gives its only tag to a new build.
func (d *Engine) withHelperImage(ctx context.Context, id string, use func(imageConfig) error) error {
	found, err := d.inspectImage(ctx, id)
	if err == nil {
		return use(found)
	}
	if !errors.Is(err, engine.ErrNoImage) {
		return err
	}
	return d.withImportedImage(ctx, noHelper, bytes.NewReader(make([]byte, emptyArchiveSize)), use)
}

// canCopyFiles reports whether Docker can open a container's file system. Debian's Docker 28.5 cannot if the
// image has a VOLUME with a relative path.
func (d *Engine) canCopyFiles(ctx context.Context, id string) bool {
	_, err := d.api().ContainerStatPath(ctx, id, "/")
	return err == nil
}

// withFlattenedHelper calls use with a second helper that has the files of the first, but no VOLUME. That
// copies the whole image, because a container cannot drop a VOLUME.
func (d *Engine) withFlattenedHelper(
	ctx context.Context, first, staged string, mounts []mount.Mount, use func(id string) error,
) error {
	files, err := d.api().ContainerExport(ctx, first)
	if err != nil {
		return fmt.Errorf("export helper container: %w", classify(err))
	}
	defer files.Close()

	// Docker has filled the other mounts when it created the first helper.
	mounts = slices.DeleteFunc(slices.Clone(mounts), func(m mount.Mount) bool { return m.Target != helperMount })
	err = d.withImportedImage(ctx, first, files, func(flattened imageConfig) error {
		return d.withHelper(ctx, flattened, staged, mounts, use)
	})
	if err == nil || ctx.Err() == nil {
		return err
	}
	err = fmt.Errorf("copy an image with a relative VOLUME (an absolute path needs no copy): %w", err)

	// Docker may have completed the import.
	return errors.Join(err, d.removeFlattenedImage(context.WithoutCancel(ctx), first))
}

// withImportedImage calls use with a temporary image that has the files of a tar archive.
func (d *Engine) withImportedImage(
	ctx context.Context, helper string, files io.Reader, use func(imageConfig) error,
) error {
	id, err := d.importImage(ctx, helper, files)
	if err != nil {
		return fmt.Errorf("create helper image: %w", classify(err))
	}
	err = use(imageConfig{name: id, id: id})
	removeCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), changeTimeout)
	defer cancel()
	if _, err := d.api().ImageRemove(removeCtx, id, image.RemoveOptions{}); err != nil {
		d.volumes.log().Warn("failed to remove helper image: remove it with 'docker rmi'", "image", id, "reason", err)
	}
	return err
}

// removeFlattenedImage removes the image that an interrupted import has made of a helper, if there is one.
func (d *Engine) removeFlattenedImage(ctx context.Context, helper string) error {
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	filter := labelFilter(map[string]string{helperImageLabel: helper})
	images, err := d.api().ImageList(ctx, image.ListOptions{All: true, Filters: filter})
	for _, found := range images {
		_, removeErr := d.api().ImageRemove(ctx, found.ID, image.RemoveOptions{})
		err = errors.Join(err, removeErr)
	}
	return err
}

// importImage returns the ID of a new image that has the files of a tar archive.
func (d *Engine) importImage(ctx context.Context, helper string, files io.Reader) (id string, err error) {
	source := image.ImportSource{Source: files, SourceName: "-"}
	options := image.ImportOptions{Changes: []string{"LABEL " + helperImageLabel + "=" + helper}}
	response, err := d.api().ImageImport(ctx, source, "", options)
	if err != nil {
		return "", err
	}
	defer response.Close()

	// The status of the last message is the ID.
	for messages := json.NewDecoder(response); ; {
		var message struct{ Status, Error string }
		switch err := messages.Decode(&message); {
		case errors.Is(err, io.EOF) && id != "":
			return id, nil
		case err != nil:
			return "", err
		case message.Error != "":
			return "", errors.New(message.Error)
		}

		id = message.Status
	}
}
