package docker

import (
	"bytes"
	"errors"
	"testing"

	"github.com/docker/docker/api/types/image"

	"orch/agent/runner/engine"
	"orch/scripts/testkit/enginetest"
)

func TestFlattenedImageOfACrashIsRemovedOnlyByItsNode(t *testing.T) {
	d, ctx := newTestDocker(t), t.Context()
	own, other := t.TempDir(), t.TempDir()
	first := dockerCLI(t, "create", "--label", helperLabel+"="+own, enginetest.Service.Image)
	id, err := d.importImage(ctx, first, bytes.NewReader(make([]byte, emptyArchiveSize)))
	defer d.api().ImageRemove(ctx, id, image.RemoveOptions{})
	defer d.removeLeftovers(ctx, own)
	mustAll(t, err)
	stage := func(parent string) { mustAll(t, d.withStaging(ctx, parent, func(string) error { return nil })) }

	dockerCLI(t, "create", "--label", helperLabel+"="+other, enginetest.Service.Image)
	stage(other)
	if _, err := d.inspectImage(ctx, id); err != nil {
		t.Fatalf("inspectImage after another node's cleanup = %v, want the image", err)
	}

	dockerCLI(t, "create", "--label", helperLabel+"="+own, id, "/never-started")
	stage(own)
	if _, err := d.inspectImage(ctx, id); !errors.Is(err, engine.ErrNoImage) {
		t.Errorf("inspectImage after its node's cleanup = %v, want ErrNoImage", err)
	}
}
