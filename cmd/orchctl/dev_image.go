package main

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

	"orch/agent/api"
	"orch/agent/engine"
	"orch/fsm"
)

// actsSpec is acts as it runs on loopback: it shows its internals there, for people to try.
func (d *devCluster) actsSpec() (fsm.Spec, error) {
	content, err := os.ReadFile(d.spec)
	if err != nil {
		return fsm.Spec{}, err
	}
	specs, err := api.ParseSpecs(d.spec, content)
	if err != nil {
		return fsm.Spec{}, err
	}
	s := specs[0]
	s.ExposeInternal, s.DebugHeaders = true, true
	if d.engine != engineDocker {
		return s, nil
	}
	if uid := os.Geteuid(); uid != 0 { // an orchd without root can not give a volume to others
		s.User = fmt.Sprintf("%d:%d", uid, os.Getegid())
	}
	if d.build != "" {
		s.Image, err = d.imageName()
	}
	return s, err
}

// imageName is one for this very build of acts. The plain name belongs to whoever runs acts
// on this engine too, perhaps of another release.
func (d *devCluster) imageName() (string, error) {
	sum := sha256.New()
	for _, path := range []string{d.acts, filepath.Join(d.build, "Dockerfile")} {
		f, err := os.Open(path)
		if err != nil {
			return "", err
		}
		_, err = io.Copy(sum, f)
		if f.Close(); err != nil {
			return "", err
		}
	}
	return fmt.Sprintf("acts:dev-%.6x", sum.Sum(nil)), nil
}

// chooseEngine takes Docker where it answers, unless something else was asked for.
func (d *devCluster) chooseEngine(ctx context.Context, requested string) error {
	if d.engine == engineProcess || requested == engineProcess {
		d.engine = engineProcess
		return nil
	}
	e, err := engine.NewDocker("")
	if err != nil {
		return err
	}
	defer e.Close()
	err = e.Ping(ctx)
	switch {
	case err == nil:
		d.engine = engineDocker
	case ctx.Err() != nil:
		return err
	case d.engine == engineDocker:
		return fmt.Errorf("the cluster in %s runs on a Docker Engine, which does not answer: %w: start it ('systemctl start docker')", d.dir, err)
	case requested == engineDocker:
		return fmt.Errorf("--engine docker: it does not answer: %w: start it ('systemctl start docker'), or choose process", err)
	default:
		d.engine = engineProcess
	}
	return nil
}

// ensureImage builds the image of acts where the engine has none.
func (d *devCluster) ensureImage(ctx context.Context, name string) error {
	if d.engine != engineDocker {
		return nil
	}
	e, err := engine.NewDocker("")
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
	if os.Getenv("DOCKER_HOST") == "" { // the engine that orchd has, whatever 'docker context use' says
		cmd.Env = append(os.Environ(), "DOCKER_HOST=unix:///var/run/docker.sock")
	}
	output, err := cmd.CombinedOutput()
	if errors.Is(err, exec.ErrNotFound) {
		return fmt.Errorf("the image of acts is built by the docker command, which is not here: install it, or choose --engine process")
	}
	if err != nil {
		return fmt.Errorf("build the image of acts: %w: %s", err, strings.TrimSpace(string(output)))
	}
	return nil
}
