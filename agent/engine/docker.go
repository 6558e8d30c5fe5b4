package engine

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types"
	"github.com/docker/docker/client"
)

// Docker runs containers on a Docker Engine. Its client library is frozen upstream
// and imported by the docker*.go files alone, so that a successor changes nothing
// else.
type Docker struct {
	opts   []client.Opt
	names  nameLocks
	spares spareSet

	volumes   VolumeConfig
	adoptions adoptionGroup

	mu         sync.Mutex
	cli        *client.Client
	apiVersion string // API version of the engine when cli agreed on one; empty until then
	// disconnects counts broken connections. While checked is behind it, the engine may have
	// restarted with another version or configuration.
	disconnects, checked int
	// rootless: its containers are in a network of their own, where this machine reaches
	// none by the address that it has there.
	rootless bool
	selinux  bool // it confines its containers with SELinux
	// containerdStore: it stores images as containerd does.
	containerdStore bool
	root            string // folder of its data
	// containerdRoot holds the images if they are in a containerd that runs as its own service.
	containerdRoot string
	unpackedSizes  map[string]int64 // by image ID
}

// Limits of one call to the Docker Engine.
const (
	// queryTimeout bounds a question (ping, list, inspect): milliseconds on a well
	// engine, seconds on one that pulls or prunes. A hung engine never answers.
	queryTimeout = 10 * time.Second
	// changeTimeout bounds a create, start or removal, as the slowest disks need.
	changeTimeout = 60 * time.Second
	// connectTries and connectRetryDelay ride out an engine that is just restarting its
	// listener; longer outages are the caller's to wait for.
	connectTries      = 3
	connectRetryDelay = 100 * time.Millisecond
)

// NewDocker returns an engine at host (as unix:///var/run/docker.sock; empty for
// the environment's, by DOCKER_HOST). It does not connect yet.
func NewDocker(host string) (*Docker, error) {
	opts := []client.Opt{client.FromEnv, client.WithAPIVersionNegotiation()}
	if host != "" {
		opts = append(opts, client.WithHost(host))
	}
	cli, err := client.NewClientWithOpts(opts...)
	if err != nil {
		return nil, fmt.Errorf("docker client: %w", err)
	}
	return &Docker{opts: opts, cli: cli}, nil
}

// api is the client in use.
func (d *Docker) api() *client.Client {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.cli
}

// Name is "docker".
func (d *Docker) Name() string { return "docker" }

// Close cancels adoptions that are under way, and closes idle connections.
func (d *Docker) Close() error {
	d.adoptions.cancelAll()
	return d.api().Close()
}

// Ping says whether the engine answers, and agrees on the API version: the client drops the
// error of its own negotiation and would go on with a version that an older engine refuses.
// It never raises a version again either, so that an engine which has been exchanged gets a
// new client. After a broken connection it also reads the engine's configuration again.
func (d *Docker) Ping(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	d.mu.Lock()
	disconnects, stale := d.disconnects, d.checked != d.disconnects
	d.mu.Unlock()
	p, err := d.api().Ping(ctx)
	if err != nil {
		return fmt.Errorf("ping: %w: %w", ErrUnavailable, err)
	}
	cli, known, err := d.negotiateVersion(p)
	if known && !stale || err != nil {
		return err
	}
	info, err := cli.Info(ctx)
	if err != nil {
		return fmt.Errorf("ask the engine what it is: %w: %w", ErrUnavailable, err)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.apiVersion, d.rootless = p.APIVersion, slices.Contains(info.SecurityOptions, "name=rootless")
	d.selinux = slices.Contains(info.SecurityOptions, "name=selinux")
	d.root, d.checked = info.DockerRootDir, max(d.checked, disconnects)
	d.containerdStore = slices.ContainsFunc(info.DriverStatus, func(about [2]string) bool { return about[0] == "driver-type" })
	d.containerdRoot = ""
	if d.containerdStore {
		d.containerdRoot = systemContainerdRoot(info.Containerd, containerdConfigFile)
	}
	return nil
}

// negotiateVersion returns a client of the version that the engine has named; known says that this is
// the one in use.
func (d *Docker) negotiateVersion(p types.Ping) (cli *client.Client, known bool, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.apiVersion == p.APIVersion && d.apiVersion != "" {
		return d.cli, true, nil
	}
	if d.apiVersion != "" {
		cli, err := client.NewClientWithOpts(d.opts...)
		if err != nil {
			return nil, false, fmt.Errorf("docker client: %w", err)
		}
		d.cli.Close() // its idle connections; who uses it still ends as ever
		d.cli = cli
	}
	d.cli.NegotiateAPIVersionPing(p)
	return d.cli, false, nil
}

// recordDisconnect says that the way to the engine has broken: it may be upgraded when it is back.
func (d *Docker) recordDisconnect() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.disconnects++
}

// connect makes sure that the API version is agreed before anything is asked.
func (d *Docker) connect(ctx context.Context) error {
	d.mu.Lock()
	done := d.apiVersion != "" && d.checked == d.disconnects
	d.mu.Unlock()
	if done {
		return nil
	}
	var err error
	for try := range connectTries {
		if try > 0 {
			select {
			case <-ctx.Done():
				return err
			case <-time.After(connectRetryDelay):
			}
		}
		if err = d.Ping(ctx); err == nil {
			return nil
		}
	}
	return err
}

// Image is what image means on this engine.
func (d *Docker) Image(ctx context.Context, image string) (Image, error) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	if err := d.connect(ctx); err != nil {
		return Image{}, err
	}
	found, err := d.api().ImageInspect(ctx, image)
	if errdefs.IsNotFound(err) {
		return Image{}, nil
	}
	if err != nil {
		return Image{}, fmt.Errorf("inspect image %s: %w", image, classify(err))
	}
	i := Image{
		ID: found.ID, Fingerprint: fingerprint(found), Digest: d.digestOf(image, found.RepoDigests),
		Layers: found.RootFS.Layers, Platform: platform(found.Os, found.Architecture, found.Variant), Size: found.Size,
	}
	if d.UsesContainerdStore() {
		i.Size = cmp.Or(d.unpackedSize(ctx, i.ID), i.Size)
	}
	return i, nil
}

// HasImage says whether the engine can run image without a registry.
func (d *Docker) HasImage(ctx context.Context, image string) (bool, error) {
	i, err := d.Image(ctx, image)
	return i.ID != "", err
}
