package engine

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/docker/docker/api/types/image"
)

const (
	// helperImageLabel marks a temporary empty image.
	helperImageLabel = "orch.helper"
	// emptyArchiveSize is the size of a tar archive without entries: two blocks of zeros.
	emptyArchiveSize = 1024
)

// withHelperImage calls use with an image to create helper containers from: the image with this ID,
// or a temporary empty one if that no longer exists. A container can outlive its image, for example
// when the containerd image store gives its only tag to a new build.
func (d *Docker) withHelperImage(ctx context.Context, id string, use func(imageConfig) error) error {
	found, err := d.inspectImage(ctx, id)
	if err == nil {
		return use(found)
	}
	if !errors.Is(err, ErrNoImage) {
		return err
	}
	empty, err := d.importEmptyImage(ctx)
	if err != nil {
		return fmt.Errorf("create helper image: %w", classify(err))
	}
	err = use(imageConfig{name: empty, id: empty})
	removeCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), changeTimeout)
	defer cancel()
	if _, err := d.api().ImageRemove(removeCtx, empty, image.RemoveOptions{}); err != nil {
		d.volumes.log().Warn("failed to remove empty helper image: remove it with 'docker rmi'", "image", empty, "reason", err)
	}
	return err
}

// importEmptyImage returns the ID of a new image that has no files.
func (d *Docker) importEmptyImage(ctx context.Context) (id string, err error) {
	source := image.ImportSource{Source: bytes.NewReader(make([]byte, emptyArchiveSize)), SourceName: "-"}
	response, err := d.api().ImageImport(ctx, source, "", image.ImportOptions{Changes: []string{"LABEL " + helperImageLabel + "=true"}})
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
