//go:build linux

package dev

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"orch/agent/api/specfile"
	"orch/agent/runner/engine/docker"
	"orch/cmd/orchctl/cli/await"
	"orch/fsm/appspec"
)

// actsSpec returns the spec of acts for a loopback cluster, with the original API, its internal routes and
// debug headers.
func (d *devCluster) actsSpec() (appspec.Spec, error) {
	content, err := os.ReadFile(d.spec)
	if err != nil {
		return appspec.Spec{}, err
	}

	specs, err := specfile.Parse(d.spec, content)
	if err != nil {
		return appspec.Spec{}, err
	}

	s := specs[0]
	s.ExposeInternal, s.DebugHeaders = true, true
	for _, variable := range []string{"ACTS_ACCOUNTS", "ACTS_STRICT_IMAGES"} {
		if s.Env[variable] != "" {
			s.Env[variable] = "false"
		}
	}

	s.Turn = "exact" // one can watch it move, and a commit for each request costs little on one machine
	if d.engine != engineDocker {
		return s, nil
	}

	if uid := os.Geteuid(); uid != 0 { // without root, orchd cannot chown a volume to another user
		s.User = fmt.Sprintf("%d:%d", uid, os.Getegid())
	}
	if d.build != "" {
		s.Image, err = d.imageName()
	}

	return s, err
}

// imageName returns a tag specific to this build of acts. The plain tag may be used by another
// installation on the same engine, possibly of another release.
func (d *devCluster) imageName() (string, error) {
	sum := sha256.New()
	for _, path := range []string{d.acts, filepath.Join(d.build, "Dockerfile")} {
		f, err := os.Open(path)
		if err != nil {
			return "", err
		}
		_, err = io.Copy(sum, f)
		f.Close()
		if err != nil {
			return "", err
		}
	}
	return fmt.Sprintf("acts:dev-%.6x", sum.Sum(nil)), nil
}

// chooseEngine selects Docker if it is available, unless another engine was requested.
func (d *devCluster) chooseEngine(ctx context.Context, requested string) error {
	if d.engine == engineProcess || requested == engineProcess {
		d.engine = engineProcess
		if requested == "" {
			d.explainProcesses("This cluster was created without Docker")
		}
		return nil
	}

	e, err := docker.New("")
	if err != nil {
		return err
	}
	defer e.Close()

	err = e.Ping(ctx)
	switch {
	case err == nil && e.IsDesktop():
		return d.avoidDesktop(requested)
	case err == nil:
		d.engine = engineDocker
	case ctx.Err() != nil:
		return err
	case d.engine == engineDocker:
		return fmt.Errorf("the cluster in %s uses Docker, which is not responding: %w: start it with 'systemctl start docker'", d.dir, err)
	case requested == engineDocker:
		return fmt.Errorf("--engine docker: Docker is not responding: %w: start it with 'systemctl start docker', or use --engine process",
			err)
	default:
		d.engine = engineProcess
		d.explainProcesses("Docker is not available to this user")
	}

	return nil
}

// avoidDesktop selects processes, because no container of Docker Desktop would pass its health check.
func (d *devCluster) avoidDesktop(requested string) error {
	const reason = "Docker Desktop's container addresses cannot be reached from here"
	if d.engine == engineDocker {
		return fmt.Errorf("the cluster in %s uses Docker, but %s: remove it with '%s', and start again",
			d.dir, reason, d.downCommand)
	}
	if requested == engineDocker {
		return fmt.Errorf("--engine docker: %s: install Docker Engine on this system, or use --engine process", reason)
	}

	d.engine = engineProcess
	d.explainProcesses(reason)
	return nil
}

func (d *devCluster) explainProcesses(reason string) {
	d.printNote(reason + ", so containers run as plain processes (--engine process).")
}

// ensureImage builds the acts image if the engine does not have it.
func (d *devCluster) ensureImage(ctx context.Context, name string) error {
	if d.engine != engineDocker {
		return nil
	}

	e, err := docker.New("")
	if err != nil {
		return err
	}
	defer e.Close()

	if has, err := e.HasImage(ctx, name); has || err != nil {
		return err
	}
	if d.build == "" {
		return fmt.Errorf("image %s is missing: run 'make image'", name)
	}
	if err := d.writeSetting(imageFile, strings.TrimSpace(d.readSetting(imageFile)+"\n"+name)); err != nil {
		return err
	}

	cmd := exec.CommandContext(ctx, "docker", "build", "-q", "-t", name, d.build)
	if os.Getenv("DOCKER_HOST") == "" { // use the same engine as orchd, regardless of 'docker context use'
		cmd.Env = append(os.Environ(), "DOCKER_HOST=unix:///var/run/docker.sock")
	}

	done := await.StepNamed(d.Session, "Docker is building image "+name)
	output, err := cmd.CombinedOutput()
	done()
	if errors.Is(err, exec.ErrNotFound) {
		return fmt.Errorf("building the acts image requires the docker command: install it, or use --engine process")
	}
	if err != nil {
		return fmt.Errorf("build the acts image: %w: %s", err, strings.TrimSpace(string(output)))
	}

	return nil
}
