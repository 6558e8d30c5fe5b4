package e2e

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"orch/agent/api"
	"orch/scripts/testkit/testutil"
)

const projectBuildFile = `services:
  app:
    image: ${IMAGE:-app:latest}
    command: [idle]
    expose: [8000]
    stop_grace_period: 1s
    x-orch: {rollout: {steady: 1s, healthy_within: 5m}}
`

// TestIsolatedProjectsRunTheirOwnBuilds builds on the node's own engine, where the tag of one
// project could reach another without the cluster.
func TestIsolatedProjectsRunTheirOwnBuilds(t *testing.T) {
	runParallel(t)
	c, ctx := clusterWithOwnEngines(t, 1, "--registries=off")
	node, dir := c.Nodes[0], t.TempDir()
	copyProgram(t, "./testdata/owner", filepath.Join(dir, "owner"))
	for name, content := range map[string]string{
		"Dockerfile": "FROM scratch\nCOPY owner /\nARG RELEASE\nLABEL release=$RELEASE\nENTRYPOINT [\"/owner\"]\n",
		"run.yaml":   projectBuildFile, "build.yaml": projectBuildFile + "    pull_policy: build\n    build: {context: ., args: [RELEASE]}\n",
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	run := func(variable, line, want string) string {
		t.Helper()
		cmd := exec.CommandContext(ctx, filepath.Join(binaries.Dir, "orchctl"), append([]string{"--addr", node.Socket}, strings.Fields(line)...)...)
		cmd.Dir, cmd.Env = dir, append(os.Environ(), "DOCKER_HOST="+node.Engine.Host, variable)
		out, err := cmd.CombinedOutput()
		if err != nil || !strings.Contains(string(out), want) {
			t.Fatalf("orchctl %s: %v, want %q in\n%s", line, err, want, out)
		}
		return string(out)
	}
	wantRelease := func(service, release string) {
		t.Helper()
		out, err := node.Engine.Docker(ctx, "ps", "--filter", "name="+service, "--format", `{{.Label "release"}}`)
		running := slices.Compact(strings.Fields(out)) // the stand-in may still be stopping
		if err != nil || !slices.Equal(running, []string{release}) {
			t.Fatalf("%s runs release %q, %v; want %q", service, out, err, release)
		}
	}
	for _, project := range []string{"live", "staging"} {
		run("RELEASE=", "project create "+project, "")
		run("RELEASE="+project, "apply -f build.yaml --wait 5m -p "+project, "building image app:latest")
	}
	run("RELEASE=", "apply -f build.yaml --no-build -p live", "nothing changes")
	wantRelease("live-app", "live")
	wantRelease("staging-app", "staging")
	if err := node.OpenProject(ctx, "open"); err != nil {
		t.Fatal(err)
	}
	run("RELEASE=", "apply -f run.yaml --dry-run -p open", "does not have app:latest")

	// The tag of a build by hand stays on the engine after its push.
	if _, err := node.Engine.Docker(ctx, "build", "--build-arg", "RELEASE=next", "-t", "app:latest", dir); err != nil {
		t.Fatal(err)
	}
	run("RELEASE=", "push app:latest -p staging", "app:latest of project staging is on 1 node")
	run("RELEASE=", "apply -f build.yaml --no-build -p live", "nothing changes")
	run("RELEASE=", "apply -f run.yaml -p open --wait 0", "does not have app:latest")
	testutil.WaitFor(t, "the node refuses staging's image", func() bool {
		return strings.Contains(run("RELEASE=", "ps -o json", ""), "belongs to another project")
	})

	var images []api.ImageInfo
	if err := json.Unmarshal([]byte(run("RELEASE=", "images -p staging -o json", "")), &images); err != nil || len(images) != 2 {
		t.Fatalf("staging's images = %+v, %v; want two", images, err)
	}
	_, key, _ := strings.Cut(images[slices.IndexFunc(images, func(i api.ImageInfo) bool { return i.Pushed })].Key, ":")
	run("IMAGE=orch/image:"+key[:12], "apply -f run.yaml --yes --wait 5m -p live", "")
	wantRelease("live-app", "next")
}
