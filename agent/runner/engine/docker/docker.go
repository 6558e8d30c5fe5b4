package docker

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/docker/docker/api/types"
	"github.com/docker/docker/client"

	"orch/agent/lib/backoff"
	"orch/agent/runner/engine"
)

// Engine runs containers on a Docker Engine.
type Engine struct {
	opts   []client.Opt
	names  engine.NameLocks
	spares spareSet

	addresses addressCache
	copyLocks copyLocks
	processes sync.Map // container name to *mainProcess

	execLocks engine.NameLocks // keeps new commands out of a container that is being paused
	ownExecs  sync.Map         // the IDs of the commands in progress

	volumes   VolumeConfig
	adoptions adoptionGroup

	beforeRemoval func(context.Context, engine.Container)

	mu         sync.Mutex
	cli        *client.Client
	apiVersion string // negotiated API version; empty before negotiation
	// disconnects counts broken connections. While checked is behind it, the engine may have
	// restarted with another version or configuration.
	disconnects, checked int
	// rootless engines run containers in a separate network, so their bridge addresses are not
	// reachable from this host.
	rootless bool
	desktop  bool // the engine is that of Docker Desktop
	selinux  bool // the engine confines containers with SELinux
	// nftablesBackend is true if the engine keeps its rules in tables of its own, which Docker 29 can.
	nftablesBackend bool
	// containerdStore is true if the engine uses the containerd image store.
	containerdStore bool
	root            string // the engine's data directory
	// containerdRoot holds the images if they are in a containerd that runs as its own service.
	containerdRoot string
	unpackedSizes  map[string]int64 // by image ID
}

// Limits of calls to the Docker Engine.
const (
	// queryTimeout limits a ping, list or inspect. These take milliseconds on a healthy engine,
	// seconds on one that is pulling or pruning, and forever on one that hangs.
	queryTimeout = 10 * time.Second
	// changeTimeout limits a create, start or remove. It allows for very slow disks.
	changeTimeout = 60 * time.Second
	// connectTries and connectRetryDelay cover an engine that is restarting its listener. The
	// caller handles longer outages.
	connectTries      = 3
	connectRetryDelay = 100 * time.Millisecond
)

// New returns a client for the engine at host, such as unix:///var/run/docker.sock. If host
// is empty, DOCKER_HOST is used. It does not connect yet.
func New(host string) (*Engine, error) {
	opts := []client.Opt{client.FromEnv, client.WithAPIVersionNegotiation()}
	if host != "" {
		opts = append(opts, client.WithHost(host))
	}
	opts = append(opts, disableKeepAlives)

	cli, err := client.NewClientWithOpts(opts...)
	if err != nil {
		return nil, fmt.Errorf("docker client: %w", err)
	}
	return &Engine{opts: opts, cli: cli}, nil
}

// disableKeepAlives gives each request its own connection, so that none reaches an engine that is shutting down.
//
// Docker 20.10 serves its open connections while it stops the containers, so it would begin to start their
// replacements. If it exits in the middle of a start, the next dockerd reserves that port for as long as it runs.
func disableKeepAlives(c *client.Client) error {
	transport, ok := c.HTTPClient().Transport.(*http.Transport)
	if !ok {
		return fmt.Errorf("disable keep-alives: unexpected transport %T", c.HTTPClient().Transport)
	}

	transport.DisableKeepAlives = true
	return nil
}

// api returns the current client.
func (d *Engine) api() *client.Client {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.cli
}

// Name returns "docker".
func (d *Engine) Name() string { return "docker" }

// Close cancels adoptions in progress and closes idle connections.
func (d *Engine) Close() error {
	d.adoptions.cancelAll()
	return d.api().Close()
}

// IsDesktop reports whether Ping has found Docker Desktop, whose bridge addresses this machine cannot reach.
func (d *Engine) IsDesktop() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.desktop
}

// Ping checks that the engine responds, and negotiates the API version. The client library ignores
// errors in its own negotiation and would continue with a version that an older engine rejects. It
// also never raises its version, so an engine whose version has changed gets a new client. After a
// broken connection, Ping also rereads the engine's configuration.
func (d *Engine) Ping(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()

	d.mu.Lock()
	disconnects, stale := d.disconnects, d.checked != d.disconnects
	d.mu.Unlock()

	p, err := d.api().Ping(ctx)
	if err != nil {
		return fmt.Errorf("ping: %w: %w", engine.ErrUnavailable, err)
	}

	cli, known, err := d.negotiateVersion(p)
	if err != nil {
		return err
	}
	if known && !stale {
		return nil
	}

	info, err := cli.Info(ctx)
	if err != nil {
		return fmt.Errorf("get engine info: %w: %w", engine.ErrUnavailable, err)
	}

	d.mu.Lock()
	defer d.mu.Unlock()

	d.apiVersion, d.rootless = p.APIVersion, slices.Contains(info.SecurityOptions, "name=rootless")
	d.desktop = strings.HasPrefix(info.OperatingSystem, "Docker Desktop")
	d.selinux = slices.Contains(info.SecurityOptions, "name=selinux")
	d.nftablesBackend = info.FirewallBackend != nil && strings.HasPrefix(info.FirewallBackend.Driver, "nftables")
	d.root, d.checked = info.DockerRootDir, max(d.checked, disconnects)
	d.containerdStore = slices.ContainsFunc(info.DriverStatus, func(status [2]string) bool { return status[0] == "driver-type" })
	d.containerdRoot = ""
	if d.containerdStore {
		d.containerdRoot = systemContainerdRoot(info.Containerd, containerdConfigFile)
	}

	return nil
}

// negotiateVersion returns a client for the API version in p. known is true if that version was
// already in use.
func (d *Engine) negotiateVersion(p types.Ping) (cli *client.Client, known bool, err error) {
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
		d.cli.Close() // closes only idle connections; calls in progress continue
		d.cli = cli
	}
	d.cli.NegotiateAPIVersionPing(p)
	return d.cli, false, nil
}

// recordDisconnect records a broken connection. The engine may have been upgraded by the time it is
// back.
func (d *Engine) recordDisconnect() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.disconnects++
}

// connect makes sure that the API version has been negotiated.
func (d *Engine) connect(ctx context.Context) error {
	d.mu.Lock()
	done := d.apiVersion != "" && d.checked == d.disconnects
	d.mu.Unlock()
	if done {
		return nil
	}
	var err error
	for try := range connectTries {
		if try > 0 && !backoff.Sleep(ctx, connectRetryDelay) {
			return err
		}
		if err = d.Ping(ctx); err == nil {
			return nil
		}
	}
	return err
}
