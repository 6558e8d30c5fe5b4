package docker

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"orch/cmd/orchctl/compose"
)

// buildStopDelay is how long an interrupted docker command gets to cancel its build.
const buildStopDelay = 10 * time.Second

// Builder runs 'docker build' with the best builder that the docker command has.
type Builder struct {
	env      []string
	help     string // lists the flags that this builder has
	buildKit bool
	// platform is that of the nodes. It is only passed to docker if it is not the default.
	platform     string
	passPlatform bool
}

// FindBuilder checks that images can be built and read back. If platform is empty, the nodes
// are taken to have that of the local engine.
func FindBuilder(ctx context.Context, platform string) (Builder, error) {
	if _, err := exec.LookPath("docker"); err != nil {
		return Builder{}, errors.New("building needs the docker command, which is not in $PATH: install Docker, or push the image from another machine with 'orchctl push' and apply with --no-build")
	}

	local, err := localPlatform(ctx)
	if err != nil {
		return Builder{}, fmt.Errorf("building needs a Docker Engine: %w", err)
	}

	b := Builder{platform: platform, passPlatform: platform != "" && (!samePlatform(platform, local) || os.Getenv("DOCKER_DEFAULT_PLATFORM") != "")}
	if platform == "" {
		b.platform = local
	}

	// Docker before version 23 has BuildKit built in but off, and later ones need the buildx plugin.
	settings := []string{"1", ""}
	if os.Getenv("DOCKER_BUILDKIT") == "0" {
		settings = []string{"0"}
	}

	for _, buildKit := range settings {
		// An attestation has the time of the build, so it would give unchanged sources a new image ID.
		b.env = append(os.Environ(), "DOCKER_BUILDKIT="+buildKit, "BUILDX_NO_DEFAULT_ATTESTATIONS=1")
		cmd := exec.CommandContext(ctx, "docker", "build", "--help")
		cmd.Env = b.env
		help, helpErr := cmd.CombinedOutput()
		b.help = string(help)
		if b.buildKit = buildKit == "1"; helpErr == nil && (!b.buildKit || b.hasFlag("--secret")) {
			return b, nil
		}
		err = helpErr
	}

	return b, fmt.Errorf("'docker build --help' failed: %w: %s", err, strings.TrimSpace(b.help))
}

func localPlatform(ctx context.Context) (string, error) {
	d, err := connect()
	if err != nil {
		return "", err
	}
	defer d.Close()
	return d.Platform(ctx)
}

// platformAliases are the other names that Docker accepts for an architecture.
var platformAliases = strings.NewReplacer("x86_64", "amd64", "x86-64", "amd64", "aarch64", "arm64", "armhf", "arm", "i386", "386")

// samePlatform compares the operating system and architecture of two platforms.
func samePlatform(a, b string) bool {
	normalize := func(platform string) []string {
		parts := strings.Split(platformAliases.Replace(strings.ToLower(platform)), "/")
		if len(parts) == 1 {
			return []string{"linux", parts[0]}
		}
		return parts[:2]
	}
	return slices.Equal(normalize(a), normalize(b))
}

func (d Builder) hasFlag(flag string) bool { return strings.Contains(d.help, flag+" ") }

// buildKitFlags are the flags that not every builder has. Those that only affect the cache are
// left out if it lacks them, as the Compose specification asks.
var (
	buildKitFlags = []string{"--secret", "--ssh", "--build-context", "--allow", "--no-cache-filter"}
	cacheFlags    = []string{"--cache-from", "--cache-to"}
)

// Check returns an error for each setting of a build that cannot be honoured.
func (d Builder) Check(b compose.Build) (err error) {
	if allowed := b.Recipe.Platforms; len(allowed) > 0 && !slices.ContainsFunc(allowed, func(p string) bool { return samePlatform(p, d.platform) }) {
		err = fmt.Errorf("%s: the file builds for %s, but the nodes are %s: add that platform, or remove the setting",
			b.At, strings.Join(allowed, " and "), d.platform)
	}
	reported := map[string]bool{}
	for _, o := range slices.Concat(b.Recipe.Options, b.Recipe.Fresh) {
		if slices.Contains(buildKitFlags, o.Flag) && !d.hasFlag(o.Flag) && !reported[o.Key] {
			reported[o.Key] = true
			err = errors.Join(err, fmt.Errorf("%s.%s: this docker command has no 'build %s': install its buildx plugin", b.At, o.Key, o.Flag))
		}
	}
	return err
}

// supportsCache reports whether the builder accepts a cache option. One that cannot export a cache takes only the
// name of an image, and no value such as type=gha.
func (d Builder) supportsCache(o compose.BuildOption) bool {
	if !d.hasFlag(o.Flag) {
		return false
	}
	namesImage := !strings.Contains(o.Value, "=")
	return namesImage || d.hasFlag("--cache-to")
}

// arguments returns the command line of a build.
func (d Builder) arguments(b compose.Build, fresh bool) []string {
	args := []string{"build"}
	for _, name := range append([]string{b.Image}, b.Tags...) {
		args = append(args, "--tag="+name)
	}

	options := b.Recipe.Options
	if fresh {
		options = slices.Concat(options, b.Recipe.Fresh)
	}

	for _, o := range options {
		if slices.Contains(cacheFlags, o.Flag) && !d.supportsCache(o) {
			continue
		}
		args = append(args, o.Flag+"="+o.Value)
	}

	// With --cache-from, the legacy builder reuses only the layers of the images named there.
	if !d.buildKit && slices.ContainsFunc(args, func(arg string) bool { return strings.HasPrefix(arg, "--cache-from=") }) {
		args = slices.Insert(args, 1, "--cache-from="+b.Image)
	}
	if !d.buildKit {
		args = append(args, "--force-rm") // otherwise a failed step leaves its container
	}
	if d.hasFlag("--load") { // a builder in a container would keep the image to itself
		args = append(args, "--load")
	}
	if d.passPlatform {
		args = append(args, "--platform="+d.platform)
	}

	return append(args, "--", b.Recipe.Context)
}

// BypassCache asks Build for a fresh build.
const BypassCache = true

// Build builds an image. With fresh, it also passes the options that bypass the cache.
func (d Builder) Build(ctx context.Context, b compose.Build, fresh bool, stdout, stderr io.Writer) error {
	cmd := exec.CommandContext(ctx, "docker", d.arguments(b, fresh)...)
	cmd.Env = slices.Concat(d.env, b.Recipe.Env)
	cmd.Stdin = strings.NewReader(b.Recipe.InlineDockerfile)
	cmd.Stdout = stdout
	cmd.Stderr = stderr
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	cmd.WaitDelay = buildStopDelay

	err := cmd.Run()
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return fmt.Errorf("the build of %s was interrupted", b.Image)
	case !d.buildKit:
		return fmt.Errorf("the build of %s failed (%w) with Docker's legacy builder; if its Dockerfile needs BuildKit, install the buildx plugin", b.Image, err)
	default:
		return fmt.Errorf("the build of %s failed (%w)", b.Image, err)
	}
}
