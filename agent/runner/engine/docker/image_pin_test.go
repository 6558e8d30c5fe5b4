package docker

import (
	"crypto/rand"
	"testing"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/image"
)

func TestPinnedImageCannotBeRemoved(t *testing.T) {
	b := newVolumeFixture(t, "VOLUME /store/data", "LABEL unique="+rand.Text())
	s := b.rowSpec(t, "1", "/store")
	id := dockerCLI(t, "inspect", "-f", "{{.Id}}", s.Image)

	t.Cleanup(func() { b.MustKill(t, s.Name) })
	mustAll(t, b.d.PinImage(t.Context(), s.Name, id, s.Labels))

	if got := dockerCLI(t, "inspect", "-f", "{{.State.Status}} {{len .Mounts}}", s.Name); got != "created 0" {
		t.Errorf("state and number of mounts = %q, want a created container without a volume", got)
	}
	if _, err := b.d.api().ImageRemove(t.Context(), s.Image, image.RemoveOptions{}); !errdefs.IsConflict(err) {
		t.Errorf("removing the image = %v, want a conflict", err)
	}
}
