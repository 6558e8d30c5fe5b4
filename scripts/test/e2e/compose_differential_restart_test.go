package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"orch/agent/api"
	"orch/scripts/testkit/testcluster"
)

// restartCase is a project in testdata/compose_restart, and what a user does to it.
type restartCase struct {
	name, project string
	// steps returns what the user sees.
	steps func(d deployer) string
}

var restartCases = []restartCase{
	{"crash", "files", func(d deployer) string {
		services := d.writeFiles()
		for _, service := range services {
			d.exec(service, "touch /crash")
		}
		seen := d.readFiles(services, 2)

		for _, service := range services {
			d.kill(service)
		}
		return seen + d.readFiles(services, 3)
	}},
	{"stop and start", "files", func(d deployer) string {
		services := d.writeFiles()
		d.mustRun("stop", services...)
		d.awaitNoContainer(services)
		d.mustRun("start", services...)
		return d.readFiles(services, 2)
	}},
	{"restart policies", "policies", func(d deployer) (seen string) {
		for _, service := range []string{
			"never", "unset-success", "on-failure-success", "on-failure-recovers", "on-failure-limit",
			"on-failure-within-limit", "always-success", "always-failure", "unless-stopped", "deploy-none", "deploy-limit",
		} {
			seen += service + ": " + d.awaitLastRun(service) + "\n"
		}
		return seen
	}},
}

// compareRestarts is the part of TestSameAsCompose in which containers end and start again.
func compareRestarts(t *testing.T, c *cluster, image, compose string) {
	for _, rc := range restartCases {
		t.Run(rc.name, func(t *testing.T) {
			var want string
			underCompose := t.Run("under Compose", func(t *testing.T) {
				d := newDeployer(t, c.ctx, rc.project, image, compose)
				defer d.mustRun("down", "--volumes", "--timeout", "1")
				d.mustRun("up", "--detach")
				want = rc.steps(d)
				t.Log("\n" + want)
			})
			if !underCompose {
				return
			}

			d := newDeployer(t, c.ctx, rc.project, image, filepath.Join(binaries.Dir, "orchctl"), "--addr", c.via.Socket)
			d.isOrch = true
			defer d.mustRun("down", "--volumes", "--yes")
			if rc.project == "policies" { // some of its services fail
				d.mustRun("apply", "--yes", "--wait", "0")
			} else {
				d.mustRun("apply", "--yes")
			}

			if got := rc.steps(d); got != want {
				t.Errorf("under orch:\n%s\nunder Compose:\n%s", got, want)
			}
		})
	}
}

// deployer runs a project with Compose or with orchctl.
type deployer struct {
	*composeProject
	ctx     context.Context
	program []string
	isOrch  bool
}

func newDeployer(t *testing.T, ctx context.Context, source, image string, program ...string) deployer {
	t.Helper()
	name := fmt.Sprintf("%s%08x", source, rand.Uint32())
	p := &composeProject{t: t, dir: filepath.Join(t.TempDir(), name)}
	p.env = append(os.Environ(), "IMAGE="+image, "OWNER="+name)
	if err := os.CopyFS(p.dir, os.DirFS(filepath.Join("testdata/compose_restart", source))); err != nil {
		t.Fatal(err)
	}
	return deployer{composeProject: p, ctx: ctx, program: program}
}

func (d deployer) command(ctx context.Context, verb string, args ...string) (string, error) {
	return d.run(ctx, slices.Concat(d.program, []string{verb}, args)...)
}

// mustRun also works after the test's context has ended, so that 'down' does.
func (d deployer) mustRun(verb string, args ...string) {
	d.t.Helper()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(d.ctx), 3*time.Minute)
	defer cancel()
	if _, err := d.command(ctx, verb, args...); err != nil {
		d.t.Fatal(err)
	}
}

func (d deployer) await(condition func() error) {
	d.t.Helper()
	if err := testcluster.Poll(stepContext(d.t, d.ctx, 2*time.Minute), 300*time.Millisecond, condition); err != nil {
		d.t.Fatal(err)
	}
}

// exec repeats a script until it succeeds, and returns its output.
func (d deployer) exec(service, script string) (out string) {
	d.t.Helper()
	args := []string{"-T", service}
	if d.isOrch {
		args = []string{service, "--"}
	}

	d.await(func() (err error) {
		out, err = d.command(d.ctx, "exec", append(args, "sh", "-ec", script)...)
		return err
	})
	return out
}

// containers returns the IDs of a service's containers that have that status in Docker.
func (d deployer) containers(service, status string) ([]string, error) {
	label := "label=test.owner=" + filepath.Base(d.dir) + "-" + service
	out, err := testcluster.Docker(d.ctx, "ps", "--all", "--quiet", "--filter", label, "--filter", "status="+status)
	return strings.Fields(out), err
}

// kill ends a container as the kernel would. Docker does not restart one after 'docker kill'.
func (d deployer) kill(service string) {
	d.t.Helper()
	ids, err := d.containers(service, "running")
	if err != nil || len(ids) != 1 {
		d.t.Fatalf("running containers of %s = %q, %v; want one", service, ids, err)
	}

	out, err := testcluster.Docker(d.ctx, "inspect", "--format", "{{.State.Pid}}", ids[0])
	pid, _ := strconv.Atoi(out)
	if pid <= 1 {
		d.t.Fatalf("process of %s = %q, %v; want its ID", service, out, err)
	}
	if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
		d.t.Fatal(err)
	}
}

func (d deployer) awaitNoContainer(services []string) {
	d.t.Helper()
	for _, service := range services {
		d.await(func() error {
			ids, err := d.containers(service, "running")
			if len(ids) > 0 {
				return fmt.Errorf("%s still runs", service)
			}
			return err
		})
	}
}

// writeFiles changes files in the services of the project "files", and returns those services.
func (d deployer) writeFiles() []string {
	d.t.Helper()
	services := []string{"plain", "mounted"}
	for _, service := range services {
		d.exec(service, "test -e /starts; sh /scripts/write.sh")
	}
	return services
}

// readFiles returns what the services have after their start with that number. It ends early in a new container.
func (d deployer) readFiles(services []string, start int) (seen string) {
	d.t.Helper()
	for _, service := range services {
		hasStarted := fmt.Sprintf(`[ "$(wc -l </starts)" -ge %d ] || [ ! -e /written ]`, start)
		seen += fmt.Sprintf("%s at start %d:\n", service, start) + d.exec(service, hasStarted+"; sh /scripts/read.sh")
	}
	return seen
}

// awaitLastRun waits until a service of the project "policies" stays up or down, and returns its last output.
func (d deployer) awaitLastRun(service string) (last string) {
	d.t.Helper()
	d.await(func() error {
		ended, err := d.hasEnded(service)
		if err != nil {
			return err
		}
		logs, err := d.command(d.ctx, "logs", service)
		i := strings.LastIndex(logs, "run ")
		if err != nil || i < 0 {
			return fmt.Errorf("%s has not run: %v", service, err)
		}

		last, _, _ = strings.Cut(logs[i:], "\n")
		if !ended && !strings.HasSuffix(last, "stays up") {
			return fmt.Errorf("%s neither stays up nor down:\n%s", service, logs)
		}
		return nil
	})
	return last
}

// hasEnded reports whether a service's container has exited and will not be started again.
func (d deployer) hasEnded(service string) (bool, error) {
	if !d.isOrch { // until then, its status is "restarting"
		ids, err := d.containers(service, "exited")
		return len(ids) > 0, err
	}

	out, err := d.command(d.ctx, "ps", service, "-o", "json")
	if err != nil {
		return false, err
	}

	var rows []api.Row
	err = json.Unmarshal([]byte(out), &rows)
	return len(rows) == 1 && (rows[0].State == api.StateFailed || rows[0].State == api.StateCompleted), err
}
