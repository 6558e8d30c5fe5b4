package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"

	"orch/scripts/testkit/testcluster"
	"orch/scripts/testkit/testutil"
)

// bench is one run of the benchmark.
type bench struct {
	config
	table *table

	dir      string // temporary
	compose  string // the program
	image    string // of app
	layer    []byte // the files of that image, as a tar archive
	versions []version
}

// version is the working tree or a commit.
type version struct {
	suffix   string // of its rows' names
	binaries *testcluster.Binaries
}

func (b *bench) buildPrograms(ctx context.Context) error {
	if _, err := testcluster.Docker(ctx, "version"); err != nil {
		return err
	}
	programs, err := testutil.Debian13Programs(ctx)
	if err != nil {
		return err
	}
	b.compose = filepath.Join(programs, "docker-compose")

	if b.dir, err = os.MkdirTemp("", "everyday"); err != nil {
		return err
	}
	if err := errors.Join(b.buildImage(ctx), b.buildVersion(ctx, ".", "")); err != nil || b.against == "" {
		return err
	}

	source := filepath.Join(b.dir, "source")
	if err := testcluster.ExtractCommit(ctx, b.against, source); err != nil {
		return err
	}
	return b.buildVersion(ctx, source, "@"+b.against)
}

func (b *bench) buildVersion(ctx context.Context, source, suffix string) error {
	binaries, err := testcluster.Build(ctx, source, filepath.Join(b.dir, fmt.Sprint("bin", len(b.versions))))
	if binaries != nil {
		b.versions = append(b.versions, version{suffix, binaries})
	}
	return err
}

func (b *bench) buildImage(ctx context.Context) (err error) {
	b.image = fmt.Sprintf("everyday:%08x", rand.Uint32())
	archive := filepath.Join(b.dir, "app.tar")
	for _, args := range [][]string{
		{"go", "build", "-ldflags=-s -w", "-o", b.dir, "./scripts/bench/everyday/app"},
		{"tar", "-C", b.dir, "-cf", archive, "app"},
		{"docker", "import", "--change", `ENTRYPOINT ["/app"]`, archive, b.image},
	} {
		cmd := exec.CommandContext(ctx, args[0], args[1:]...)
		cmd.Env = testutil.StaticBuildEnv()
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("%s: %w\n%s", cmd, err, out)
		}
	}

	b.layer, err = os.ReadFile(archive)
	return err
}

func (b *bench) removePrograms() {
	for _, v := range b.versions {
		v.binaries.Close()
	}
	if b.image != "" {
		testcluster.Docker(context.Background(), "rmi", "-f", b.image)
	}
	os.RemoveAll(b.dir)
}
