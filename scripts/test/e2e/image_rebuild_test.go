package e2e

import (
	"context"
	"errors"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"orch/scripts/testkit/testcluster"
)

// On a single node, which has no peer to fetch a lost image from, a crash
// and a rollback still work after a new image has taken the tag.
func TestRebuildUnderSameTag(t *testing.T) {
	runParallel(t)
	c, ctx := clusterWithOwnEngines(t, 1)
	n := c.Nodes[0]
	must := func(out string, err error) string {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return out
	}
	tag := binaries.Image + "-rebuilt"
	// On Docker 26 a load drops the tag's previous image, as BuildKit does.
	build := func(release string) {
		archive := filepath.Join(t.TempDir(), "image.tar")
		must(testcluster.Docker(ctx, "tag", derivedImage(t, "release"+release, "LABEL release="+release), tag))
		defer testcluster.Docker(context.Background(), "rmi", tag)
		must(testcluster.Docker(ctx, "save", "-o", archive, tag))
		must(n.Engine.Docker(ctx, "load", "-i", archive))
	}
	waitForRelease := func(release, except string) (id string) {
		t.Helper()
		err := testcluster.Poll(stepContext(t, ctx, 2*time.Minute), 100*time.Millisecond, func() (err error) {
			id, err = n.Engine.Docker(ctx, "ps", "-q", "--filter", "label=release="+release)
			if err == nil && (id == "" || id == except) {
				err = errors.New("no new container of release " + release)
			}
			if err == nil {
				_, err = n.WaitHealthy(ctx, 1)
			}
			return err
		})
		return must(id, err)
	}
	path := must(c.WriteSpec("acts", strings.Replace(statelessSpec(1, 1), "IMAGE", tag, 1)))

	build("1")
	must(n.Ctl(ctx, "apply", "--yes", "-f", path))
	first := waitForRelease("1", "")
	build("2")
	must(n.Engine.Docker(ctx, "kill", first))
	waitForRelease("1", first)

	must(n.Ctl(ctx, "apply", "--yes", "-f", path))
	waitForRelease("2", "")
	must(n.Ctl(ctx, "rollback", "acts"))
	waitForRelease("1", "")
}
