package e2e

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"orch/scripts/testkit/testcluster"
)

// prepareFiles runs the project's prepare.sh, if it has one.
func (p *composeProject) prepareFiles() {
	p.t.Helper()
	if _, err := os.Stat(filepath.Join(p.dir, "prepare.sh")); err != nil {
		return
	}
	if _, err := p.run(p.t.Context(), "sh", "-e", "prepare.sh"); err != nil {
		p.t.Fatal(err)
	}
}

// mustRun is run for a command that has to succeed.
func (p *composeProject) mustRun(ctx context.Context, command ...string) string {
	p.t.Helper()
	out, err := p.run(ctx, command...)
	if err != nil {
		p.t.Fatal(err)
	}
	return out
}

// newProjectWithFile returns a project that has the files of testdata/compose/owners, and another Compose file.
func newProjectWithFile(t *testing.T, image, content string) *composeProject {
	t.Helper()
	p := newComposeProject(t, "owners", image)
	if err := os.WriteFile(filepath.Join(p.dir, "compose.yaml"), []byte(content), 0o644); err != nil {
		t.Fatal(err)
	}
	return p
}

// mountTimesFile has a service whose containers log the times of their mounts.
const mountTimesFile = `services:
  times:
    image: ${IMAGE}
    user: app
    command: sh -c 'echo version ${VERSION} $$(stat -c %n=%Y /m/* /m/*/*) end; exec sleep 3600'
    stop_signal: SIGKILL
    deploy: {replicas: 2}
    x-orch: {rollout: {steady: 1ms}}
    volumes:
      - ./conf:/m/conf:ro
      - ./site:/m/site
      - ./public.ini:/m/public.ini:ro
      - ./id_own:/m/id_own:ro
      - ./id_app:/m/id_app:ro
      - ./large.bin:/m/large.bin:ro
      - ./writable.ini:/m/writable.ini
    secrets: [{source: token, target: /m/token}]
secrets:
  token: {file: token.txt}
`

// compareMountTimes checks that the same files change their times under Compose and under orch.
func compareMountTimes(t *testing.T, c *cluster, image, compose string) {
	p := newProjectWithFile(t, image, mountTimesFile)
	t.Cleanup(func() { p.run(context.WithoutCancel(c.ctx), compose, "down", "--volumes") })
	want := p.observeMountTimes(c.ctx, []string{compose, "up", "--detach"}, []string{compose, "logs"})
	p.mustRun(c.ctx, compose, "down", "--volumes")
	t.Logf("under Compose:\n%s", want)

	p = newProjectWithFile(t, image, mountTimesFile)
	orchctl := []string{filepath.Join(binaries.Dir, "orchctl"), "--addr", c.via.Socket}
	apply := slices.Concat(orchctl, []string{"apply", "--yes", "--wait", "5m"})
	if got := p.observeMountTimes(c.ctx, apply, append(orchctl, "logs", "times")); got != want {
		t.Errorf("under orch:\n%s", got)
	}
}

// observeMountTimes deploys three versions, and names the files whose times each update has changed.
func (p *composeProject) observeMountTimes(ctx context.Context, deploy, logs []string) (report string) {
	p.t.Helper()
	var last []string
	for version, edit := range []string{"", "", "sed -i 's/^./X/' public.ini id_app token.txt writable.ini"} {
		// A time that comes from the container's start, or from an edit, has to differ from the earlier one.
		second := time.Now().Unix()
		err := testcluster.Poll(ctx, 50*time.Millisecond, func() error {
			if time.Now().Unix() == second {
				return errors.New("the clock has not reached the next second")
			}
			return nil
		})
		if err != nil {
			p.t.Fatal(err)
		}

		p.mustRun(ctx, "sh", "-ec", edit)
		p.env = append(p.env, fmt.Sprint("VERSION=", version))
		p.mustRun(ctx, deploy...)

		times := p.awaitMountTimes(ctx, logs, version)
		var changed []string
		for _, entry := range times {
			if name, _, _ := strings.Cut(entry, "="); !slices.Contains(last, entry) {
				changed = append(changed, name)
			}
		}

		report += fmt.Sprintf("version %d has new times for %q\n", version, changed)
		last = times
	}
	return report
}

// awaitMountTimes returns the NAME=TIME entries that both replicas of a version have logged.
func (p *composeProject) awaitMountTimes(ctx context.Context, logs []string, version int) []string {
	p.t.Helper()
	var replicas []string
	err := testcluster.Poll(stepContext(p.t, ctx, time.Minute), 200*time.Millisecond, func() error {
		out, err := p.run(ctx, logs...)
		replicas = nil
		for line := range strings.Lines(out) {
			_, rest, _ := strings.Cut(line, fmt.Sprintf("version %d ", version))
			if times, _, isComplete := strings.Cut(rest, " end"); isComplete {
				replicas = append(replicas, times)
			}
		}
		if len(replicas) < 2 {
			return errors.Join(err, fmt.Errorf("version %d: want the times of two replicas in\n%s", version, out))
		}
		return nil
	})
	if err != nil {
		p.t.Fatal(err)
	}

	if replicas[0] != replicas[1] {
		p.t.Errorf("version %d: the replicas have different times:\n%s\n%s", version, replicas[0], replicas[1])
	}
	return strings.Fields(replicas[0])
}

// lockedOutFile has services whose users could not use these files under Compose, and a secret with an owner.
const lockedOutFile = `x-service: &service
  image: ${IMAGE}
  command: sleep 3600
  stop_signal: SIGKILL
  x-orch: {rollout: {steady: 1ms}}
services:
  other:
    <<: *service
    user: "4242:4242"
    volumes: ["./empty:/empty", "./conf:/conf:ro", "./site:/site", "./id_app:/id_app:ro", "./id_own:/id_own:ro"]
  restricted:
    <<: *service
    cap_drop: [ALL]
    volumes: ["./site:/site", "./id_app:/id_app:ro"]
  declared:
    <<: *service
    secrets: [{source: token, target: /token, uid: "999", gid: "998", mode: 0440}]
secrets:
  token: {file: public.ini}
`

// TestMountsNeverLockOutTheContainersUser checks the owners that differ from those under Compose.
func TestMountsNeverLockOutTheContainersUser(t *testing.T) {
	runParallel(t)
	image := busyboxImage(t)
	c := newVolumeCluster(t, 1, image)
	p := newProjectWithFile(t, image, lockedOutFile)
	orchctl := []string{filepath.Join(binaries.Dir, "orchctl"), "--addr", c.via.Socket}
	p.mustRun(c.ctx, append(orchctl, "apply", "--yes", "--wait", "5m")...)

	for _, check := range []struct{ service, use, files, want string }{
		{"other", "touch /empty/new /site/new /site/compiled/new; cat /conf/private /id_app /id_own",
			"/empty /conf/public /conf/private /site /id_app /id_own",
			"770 1000:4242, 644 1234:1234, 600 4242:1000, 755 4242:1000, 600 4242:1000, 600 4242:4242, "},
		{"restricted", "touch /site/new; echo >>/site/index.php; cat /id_app", "/id_app", "600 0:1000, "},
		{"declared", "cat /token", "/token", "440 999:998, "},
	} {
		script := fmt.Sprintf("{ %s; } >/dev/null; stat -c '%%a %%u:%%g,' %s | tr '\\n' ' '", check.use, check.files)
		got, err := p.run(c.ctx, append(orchctl, "exec", check.service, "--", "sh", "-ec", script)...)
		if err != nil || got != check.want {
			t.Errorf("%s: %s have %q, %v; want %q", check.service, check.files, got, err, check.want)
		}
	}
}
