package e2e

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// writtenFilesFile has a site whose start generates files, as collectstatic does.
const writtenFilesFile = `services:
  web:
    build: .
    command: [sh, -c, "mkdir -p assets; date >assets/site.css; exec httpd -f -p 8000"]
    ports: ["80:8000"]
    environment: {VERSION: "%d"}
    stop_grace_period: 1s
    x-orch: {rollout: {steady: 1ms, healthy_within: 5m}}
    volumes:
      - .:/app
      - ./pages:/srv/html
      %s
`

// TestUploadsInMountedSourceCodeAreNotDropped follows the advice of the refusal as it is printed.
func TestUploadsInMountedSourceCodeAreNotDropped(t *testing.T) {
	runParallel(t)
	image, project := busyboxImage(t), fmt.Sprintf("site%08x", rand.Uint32())
	c := newVolumeCluster(t, 2, image)
	t.Cleanup(func() { removeBuiltImages(project + "-web") })

	dir := filepath.Join(t.TempDir(), project)
	c.must(os.MkdirAll(filepath.Join(dir, "media"), 0o755))
	c.must(os.MkdirAll(filepath.Join(dir, "pages"), 0o755))
	applyArgs := []string{"apply", "-f", filepath.Join(dir, "compose.yaml"), "--yes", "--wait", "5m"}

	write := func(name, content string) { c.must(os.WriteFile(filepath.Join(dir, name), []byte(content), 0o644)) }
	write("Dockerfile", "FROM "+image+"\nWORKDIR /app\nCOPY . /app\nRUN chown -R 1234:1234 /app\nUSER 1234:1234\n")
	write(".dockerignore", "compose.yaml\nmedia\n")
	write("pages/package.json", "{}")
	apply := func(version int, mount string, flags ...string) (string, error) {
		write("compose.yaml", fmt.Sprintf(writtenFilesFile, version, mount))
		return c.Nodes[0].Ctl(c.ctx, append(applyArgs, flags...)...)
	}
	mustApply := func(version int, mount string, flags ...string) {
		t.Helper()
		if out, err := apply(version, mount, flags...); err != nil || strings.Contains(out, "starts without") {
			t.Fatalf("apply of version %d: %v\n%s", version, err, out)
		}
	}
	shell := func(script string) string { return c.ctl("exec", "web", "--", "sh", "-c", script) }

	mustApply(1, "")
	shell("mkdir -p logs tmp __pycache__; for f in logs/a tmp/b __pycache__/c celerybeat-schedule; do echo x >$f; done")
	mustApply(2, "")

	// A rollback does not wait, and keeps the container with its copy.
	shell("mkdir /srv/html/uploads; echo first >/srv/html/uploads/a")
	out, err := c.Nodes[1].Ctl(c.ctx, "restart", "web")
	if err == nil || !strings.Contains(out, "/srv/html/uploads/a") {
		t.Fatalf("restart: %v, want a refusal that names the upload:\n%s", err, out)
	}
	c.ctl("rollback", "web", "--yes", "--wait", "5m")
	saved := filepath.Join(t.TempDir(), "a")
	c.ctl("cp", "--previous", "web:/srv/html/uploads/a", saved)
	if content, err := os.ReadFile(saved); string(content) != "first\n" {
		t.Errorf("the upload of the kept container = %q, %v; want first", content, err)
	}

	// A one-off container is kept too, beside the replica's.
	const generate = "mkdir /app/migrations; echo new >/app/migrations/0002.py; echo new >/srv/html/page"
	c.expectOutput(":/app/migrations/0002.py ./migrations/0002.py", "run", "web", "--", "sh", "-c", generate)
	for from, want := range map[string]string{
		"web/0:/app/migrations/0002.py": "new\n", "web/0:/srv/html/page": "new\n", "web:/srv/html/uploads/a": "first\n",
	} {
		saved := filepath.Join(t.TempDir(), "a")
		c.ctl("cp", "--previous", from, saved)
		if content, err := os.ReadFile(saved); string(content) != want {
			t.Errorf("%s = %q, %v; want %q", from, content, err, want)
		}
	}

	shell("mkdir -p media/2027; echo second >media/2027/photo")
	refusal, err := apply(3, "")
	command := regexp.MustCompile(`(?m)^ +orchctl cp (\S+) (\S+)$`).FindStringSubmatch(refusal)
	mount := regexp.MustCompile(`(?m)^ +(- .*)$`).FindStringSubmatch(refusal)
	if err == nil || command == nil || mount == nil {
		t.Fatalf("apply: %v, want a refusal with a command and a mount:\n%s", err, refusal)
	}
	t.Log(refusal)

	c.ctl("cp", command[1], command[2])
	mustApply(3, mount[1], "--import-data")
	mustApply(4, mount[1])
	if got := strings.TrimSpace(shell("echo $VERSION $(cat media/2027/photo)")); got != "4 second" {
		t.Errorf("version and upload = %q, want 4 second", got)
	}

	// The container's user can still write, although the copy has belonged to the local user.
	shell("set -e; echo third >>media/2027/photo; touch media/new media/2027/new")
}
