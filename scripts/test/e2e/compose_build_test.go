package e2e

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"orch/scripts/testkit/testcluster"
)

// buildFile has two services that share a build, and one that uses the image of another.
const buildFile = `x-common: &common
  command: [idle]
  expose: [8000]
  stop_grace_period: 1s
  x-orch: {rollout: {steady: 1s, healthy_within: 5m}}
services:
  web:
    <<: *common
    build: &build {context: app, args: [RELEASE]}
  worker:
    <<: *common
    build: *build
  client:
    <<: *common
    image: ${COMPOSE_PROJECT_NAME}-web
`

// TestComposeBuild checks that apply builds and pushes, and rolls out only what has changed. The
// node has an engine of its own, so the image can only reach it by a push.
func TestComposeBuild(t *testing.T) {
	runParallel(t)
	c, ctx := clusterWithOwnEngines(t, 1, "--registries=off")
	node, dir, project := c.Nodes[0], t.TempDir(), fmt.Sprintf("build%08x", rand.Uint32())
	copyProgram(t, "./testdata/owner", filepath.Join(dir, "app", "owner"))
	write := func(name, content string) {
		t.Helper()
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	dockerfile := "FROM scratch\nLABEL test=" + project + "\nCOPY owner /\nARG RELEASE\nLABEL release=$RELEASE\nENTRYPOINT [\"/owner\"]\n"
	write("compose.yaml", buildFile)
	write("app/Dockerfile", dockerfile)
	write(".env", "RELEASE=1\n")
	builtImages := func() []string {
		out, _ := testcluster.Docker(context.Background(), "images", "-q", "--filter", "label=test="+project)
		return strings.Fields(out)
	}
	t.Cleanup(func() { testcluster.Docker(context.Background(), append([]string{"rmi", "-f"}, builtImages()...)...) })
	args := []string{"apply", "-f", filepath.Join(dir, "compose.yaml"), "-p", project, "--yes", "--wait", "5m"}
	apply := func(want string, count int, flags ...string) {
		t.Helper()
		if out, err := node.Ctl(ctx, append(args, flags...)...); err != nil || strings.Count(out, want) != count {
			t.Fatalf("apply %v: %v, want %q %d times in\n%s", flags, err, want, count, out)
		}
	}

	apply("would be built", 3, "--dry-run")
	if images := builtImages(); len(images) > 0 {
		t.Fatalf("the dry run built %v", images)
	}
	apply("building image", 1)
	apply("nothing changes", 3)

	write(".env", "RELEASE=2\n")
	write("app/Dockerfile", dockerfile+"COPY no-such-file /\n")
	if out, err := node.Ctl(ctx, args...); err == nil || !strings.Contains(out, "no-such-file") {
		t.Fatalf("apply with a broken Dockerfile: %v, want Docker's error in\n%s", err, out)
	}
	apply("nothing changes", 3, "--no-build")

	write("app/Dockerfile", dockerfile)
	apply("the rollout of revision 2 finished", 3)
	if out, err := node.Engine.Docker(ctx, "ps", "-q", "--filter", "label=release=2"); err != nil || len(strings.Fields(out)) < 3 {
		t.Errorf("containers of release 2 = %q, %v; want one of each service", out, err)
	}
}
