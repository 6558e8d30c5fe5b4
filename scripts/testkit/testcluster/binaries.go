package testcluster

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
)

// Binaries are the built binaries and the image that a cluster runs.
type Binaries struct {
	Dir    string // holds orchd, orchctl, acts
	Image  string // of acts; empty for the process engine
	Engine string // docker or process
}

// Build copies the binaries of `make build` in the checkout at root into dir, and builds an acts
// image if Docker is available.
func Build(ctx context.Context, root, dir string) (*Binaries, error) {
	if err := makeInto(ctx, root, dir, "bin/orchd", "bin/orchctl", "bin/acts"); err != nil {
		return nil, err
	}
	b := &Binaries{Dir: dir, Engine: "process", Image: "acts:lab"}
	if exec.CommandContext(ctx, "docker", "version").Run() != nil {
		if os.Getenv("CI") == "true" {
			return nil, errors.New("cannot reach a Docker Engine, which the end-to-end tests need: start dockerd")
		}
		return b, nil
	}
	b.Engine = "docker"
	b.Image = fmt.Sprintf("acts:lab-%08x", rand.Uint32())
	return b, b.buildImage(ctx, root)
}

// ExtractCommit writes the files of a commit of the working directory's repository into dir, for Build.
// It leaves their archive beside dir.
func ExtractCommit(ctx context.Context, commit, dir string) error {
	for _, args := range [][]string{
		{"git", "archive", "-o", dir + ".tar", "--prefix", filepath.Base(dir) + "/", commit},
		{"tar", "-C", filepath.Dir(dir), "-xf", dir + ".tar"},
	} {
		cmd := exec.CommandContext(ctx, args[0], args[1:]...)
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("%s: %w\n%s", cmd, err, out)
		}
	}
	return nil
}

// WithRaceDetector returns the same binaries, but with an orchd that is built with the race detector.
func (b *Binaries) WithRaceDetector(ctx context.Context, root string) (*Binaries, error) {
	race := *b
	race.Dir = filepath.Join(b.Dir, "race")
	if err := makeInto(ctx, root, race.Dir, "bin/race/orchd"); err != nil {
		return nil, err
	}
	link := func(name string) error { return os.Link(filepath.Join(b.Dir, name), filepath.Join(race.Dir, name)) }
	return &race, errors.Join(link("orchctl"), link("acts"))
}

// makeInto makes targets and copies them into dir, where a later build cannot replace them. With
// --always-make, the go command decides whether a binary is up to date, by content and not by time.
func makeInto(ctx context.Context, root, dir string, targets ...string) error {
	for _, args := range [][]string{{"make", "-s", "--always-make", "OUT=bin"}, {"install", "-D", "-t", dir}} {
		cmd := exec.CommandContext(ctx, args[0], slices.Concat(args[1:], targets)...)
		cmd.Dir = root
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("%s: %w\n%s", cmd, err, out)
		}
	}
	return nil
}

func (b *Binaries) buildImage(ctx context.Context, root string) error {
	build := filepath.Join(b.Dir, "context")
	if err := os.MkdirAll(filepath.Join(build, "bin"), 0o755); err != nil {
		return err
	}
	acts, err := os.ReadFile(filepath.Join(b.Dir, "acts"))
	if err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(build, "bin", "acts"), acts, 0o755); err != nil {
		return err
	}
	file := filepath.Join(root, "deploy", "Dockerfile.acts")
	if out, err := exec.CommandContext(ctx, "docker", "build", "-q", "-t", b.Image, "-f", file, build).CombinedOutput(); err != nil {
		return fmt.Errorf("build image: %w\n%s", err, out)
	}
	return nil
}

// BuildTemporary builds the checkout in the working directory into a temporary directory.
// remove deletes that directory and the image.
func BuildTemporary(ctx context.Context) (b *Binaries, remove func(), err error) {
	root, err := filepath.Abs(".")
	if err != nil {
		return nil, nil, err
	}
	dir, err := os.MkdirTemp("", "lab")
	if err != nil {
		return nil, nil, err
	}
	if b, err = Build(ctx, root, dir); err != nil {
		return nil, nil, errors.Join(err, os.RemoveAll(dir))
	}
	return b, func() { b.Close(); os.RemoveAll(dir) }, nil
}

// Close removes the image.
func (b *Binaries) Close() error {
	if b.Engine != "docker" {
		return nil
	}
	return exec.Command("docker", "rmi", "-f", b.Image).Run()
}
