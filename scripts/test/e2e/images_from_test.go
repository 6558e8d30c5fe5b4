package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

const promotedFile = `x-app: &app
  command: [idle]
  expose: [8000]
  stop_grace_period: 1s
  x-orch: {rollout: {steady: 1s, healthy_within: 5m}}
services:
  web: {<<: *app, build: {context: ., args: [RELEASE]}}
  worker: {<<: *app, image: "${COMPOSE_PROJECT_NAME}-web"}
`

// TestImagesFrom promotes staging's build as a scoped user who has neither the sources nor a docker command.
func TestImagesFrom(t *testing.T) {
	runParallel(t)
	c, ctx := clusterWithOwnEngines(t, 1, "--registries=off")
	node, dir := c.Nodes[0], t.TempDir()
	write := func(dir, name, content string) {
		t.Helper()
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	copyProgram(t, "./testdata/owner", filepath.Join(dir, "owner"))
	write(dir, "Dockerfile",
		"FROM scratch\nCOPY owner /\nARG RELEASE\nLABEL release=$RELEASE\nENTRYPOINT [\"/owner\"]\n")
	write(dir, "compose.yaml", promotedFile)
	asAdmin := func(line string) {
		t.Helper()
		args := append([]string{"--addr", node.Socket}, strings.Fields(line)...)
		cmd := exec.CommandContext(ctx, filepath.Join(binaries.Dir, "orchctl"), args...)
		cmd.Dir, cmd.Env = dir, append(os.Environ(), "DOCKER_HOST="+node.Engine.Host, "RELEASE=tested")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("orchctl %s: %v\n%s", line, err, out)
		}
	}
	as := func(user remoteUser, line string, succeeds bool, want string) {
		t.Helper()
		write(user.home, "compose.yaml", promotedFile)
		out, err := user.ctl(ctx, strings.Fields(line)...)
		if (err == nil) != succeeds || !strings.Contains(out, want) {
			t.Fatalf("orchctl %s: %v, want success: %t, and %q in\n%s", line, err, succeeds, want, out)
		}
	}
	asAdmin("project create staging")
	asAdmin("project create live")
	asAdmin("apply -p staging --yes --wait 5m")
	both := grantAndLogIn(t, ctx, node, "both", "deploy", "--project", "staging", "--project", "live")
	only := grantAndLogIn(t, ctx, node, "only", "deploy", "--project", "live")

	const promote = "apply -p live --images-from staging --yes --wait 5m"
	as(only, promote, false, "you need both projects in your scope")
	as(both, promote, true, "the rollout of revision 1 finished")
	out, err := node.Engine.Docker(ctx, "ps", "--filter", "name=live-", "--format", `{{.Label "release"}}`)
	if err != nil || strings.Count(out, "tested") != 2 {
		t.Fatalf("live runs the releases %q, %v; want tested twice", out, err)
	}
	as(both, promote, true, "nothing changes")
	as(only, "history -p live", true, "images from staging")

	asAdmin("down -p staging --yes")
	as(only, "apply -p live --no-build", true, "nothing changes")
}
