package postgres

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"time"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/cmd/orchctl/apply"
	"orch/cmd/orchctl/apply/docker"
	"orch/cmd/orchctl/compose"
	"orch/fsm"
	"orch/fsm/appspec"
)

// imageFlag is the value of --image.
type imageFlag string

var imageRE = regexp.MustCompile(`^[a-zA-Z0-9]\S*$`)

func (f *imageFlag) String() string { return string(*f) }
func (f *imageFlag) Type() string   { return "IMAGE" }

func (f *imageFlag) Set(name string) error {
	*f = imageFlag(name)
	if !imageRE.MatchString(name) {
		return errors.New("expected the name of an image")
	}
	return nil
}

func (f *imageFlag) addTo(cmd *cobra.Command) {
	cmd.Flags().Var(f, "image", "Use this image, instead of building one")
}

// chooseImage sets p.image, once: to the given image if that is usable, or else to a new one.
func (p *installation) chooseImage(given imageFlag) error {
	if p.image != "" {
		return nil
	}
	if given == "" {
		return p.buildImage()
	}
	p.image = string(given)
	if err := p.checkImage(); err != nil {
		return fmt.Errorf("cannot use the image %s: %w; omit --image to build one", given, err)
	}
	return nil
}

// buildImage gives each build its own tag, so that nodes never have different images under one name.
func (p *installation) buildImage() error {
	platform, err := request(p, (*api.Client).ImagePlatform)
	if err != nil {
		return err
	}

	builder, err := docker.FindBuilder(p.ctx, platform)
	if err != nil {
		return fmt.Errorf("cannot build the image here, so pass one with --image: %w", err)
	}

	dir, err := os.MkdirTemp("", "orchctl-postgres-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)

	if err := os.CopyFS(dir, files); err != nil {
		return err
	}

	p.image = "orch-postgres:" + time.Now().UTC().Format("20060102-150405")
	fmt.Fprintf(p.progress, "Building %s from Debian 13. This takes a few minutes.\n", p.image)

	build := compose.Build{Image: p.image, Recipe: compose.Recipe{Context: filepath.Join(dir, "image"),
		Options: []compose.BuildOption{{Flag: "--no-cache", Value: "true"}, {Flag: "--network", Value: "host"}}}}
	if err := builder.Build(p.ctx, build, docker.BypassCache, p.progress, p.Stderr); err != nil {
		return err
	}
	if _, err := docker.Push(p.ctx, p.Session, p.client, p.image, fsm.ProjectImageName{Name: p.image}); err != nil {
		return fmt.Errorf("push %s: %w; to try again, add '--image %[1]s'", p.image, err)
	}

	return nil
}

// checkImage runs the programs of p.image, before it replaces a container. If this machine cannot, a node does.
func (p *installation) checkImage() error {
	check := []string{"sh", "-c", "member check-patroni && databases --help >/dev/null"}
	if p.exists(archiveService) {
		check[2] += " && archive --help >/dev/null"
	}

	if runsLocally(p.ctx, p.image) {
		args := append([]string{"run", "--rm", "--network=none", "--log-driver=none", p.image}, check...)
		run := exec.CommandContext(p.ctx, "docker", args...)
		run.Stderr = p.Stderr
		return run.Run()
	}

	spec := appspec.Spec{Name: "orch-postgres-image-check", Image: p.image, Command: check, RunOnce: true,
		Private: true}
	fmt.Fprintf(p.progress, "Checking the image in the temporary service %s.\n", spec.Name)
	defer func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(p.ctx), p.Timeout)
		defer cancel()
		if err := p.client.Delete(ctx, spec.Name); err != nil && !errors.Is(err, fsm.ErrNoSuchService) {
			fmt.Fprintf(p.Stderr, "warning: the service %s was not removed: %v\n", spec.Name, err)
		}
	}()

	return apply.Specs(p.ctx, *p.Session, p.client, []appspec.Spec{spec}, apply.Options{Wait: readyWait, Quiet: true})
}

// runsLocally reports whether the local Docker Engine has an image, and needs no emulator for it.
func runsLocally(ctx context.Context, name string) bool {
	engine, image, err := docker.OpenImage(ctx, name)
	if err != nil {
		return false
	}
	defer engine.Close()
	platform, err := engine.Platform(ctx)
	_, pathErr := exec.LookPath("docker")
	return cmp.Or(err, pathErr) == nil && platform == image.Platform
}
