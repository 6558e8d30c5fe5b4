package docker

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/image"
	"github.com/docker/go-connections/nat"

	"orch/agent/runner/engine"
)

// defaultNanoCPUs is the limit of a service that sets no resources.cpus. A stored spec has its
// defaults filled in, so it cannot be distinguished from an explicit limit of 1.
const defaultNanoCPUs = 1e9

// createContainer creates a container and returns its ID. Docker refuses any CPU limit where the
// kernel has no CPU quota, so there the default limit is left out, and any other is an error.
func (d *Engine) createContainer(ctx context.Context, cfg *container.Config, host *container.HostConfig, name string) (string, error) {
	created, err := d.api().ContainerCreate(ctx, cfg, host, nil, nil, name)
	if host.NanoCPUs == 0 || !errdefs.IsInvalidArgument(err) {
		return created.ID, err
	}

	info, infoErr := d.api().Info(ctx)
	hasQuota := info.CPUCfsQuota && info.CPUCfsPeriod
	if infoErr != nil || hasQuota {
		return "", err
	}
	if host.NanoCPUs != defaultNanoCPUs {
		return "", fmt.Errorf("resources.cpus is %g, but this node cannot limit CPU time: remove that key, or enable the cpu controller of cgroups: %w",
			float64(host.NanoCPUs)/1e9, err)
	}

	unlimited := *host
	unlimited.NanoCPUs = 0
	created, err = d.api().ContainerCreate(ctx, cfg, &unlimited, nil, nil, name)
	if err == nil {
		d.volumes.log().Warn("container created without a CPU limit: the Docker Engine has no CPU quota support; enable the cpu controller of cgroups",
			"container", name)
	}

	return created.ID, err
}

// prepare plans a container and creates its volumes, or returns the container if it is already
// running.
func (d *Engine) prepare(ctx context.Context, s engine.Spec) (p containerPlan, adopted engine.Container, err error) {
	p, err = d.planContainer(ctx, s)
	if err == nil && len(p.image.volumes) > 0 {
		// A container of this name may have anonymous volumes, whose destinations must stay free
		// until they are adopted.
		if adopted, err = d.freeName(ctx, s); err != nil || adopted.ID != "" {
			return p, adopted, err
		}
		p, err = d.planContainer(ctx, s)
	}
	if err == nil {
		err = d.prepareVolumes(ctx, p)
	}
	if err == nil {
		err = d.chownFiles(ctx, p)
	}
	return p, engine.Container{}, err
}

// claimName returns the ID of a spare or new container with the spec's name, or the running
// container that already has it.
func (d *Engine) claimName(ctx context.Context, p containerPlan) (id string, adopted engine.Container, err error) {
	if id := d.claimSpare(ctx, p); id != "" {
		return id, engine.Container{}, nil
	}
	for range 2 {
		id, err := d.create(ctx, p)
		if err == nil {
			return id, engine.Container{}, nil
		}
		if !errdefs.IsConflict(err) {
			return "", engine.Container{}, fmt.Errorf("create: %w", classifyCreate(err))
		}
		if running, err := d.freeName(ctx, p.Spec); err != nil || running.ID != "" {
			return "", running, err
		}
	}
	return "", engine.Container{}, fmt.Errorf("%w: it reappeared after being removed", engine.ErrNameTaken)
}

// freeName removes our container with the spec's name if it is not running, and returns it if it
// is.
func (d *Engine) freeName(ctx context.Context, s engine.Spec) (running engine.Container, err error) {
	c, err := d.Inspect(ctx, s.Name)
	switch {
	case errdefs.IsNotFound(err):
		return engine.Container{}, nil
	case err != nil:
		return engine.Container{}, err
	case c.Name != s.Name || !engine.HasLabels(c.Labels, s.Labels):
		return engine.Container{}, fmt.Errorf("%w: container %.12s", engine.ErrNameTaken, c.ID)
	case c.State == engine.StateRunning:
		return c, nil
	}
	return engine.Container{}, d.Kill(ctx, c.ID)
}

func (d *Engine) create(ctx context.Context, p containerPlan) (string, error) {
	s := p.WithDefaults()
	port := nat.Port(strconv.Itoa(s.ContainerPort) + "/tcp")
	host := &container.HostConfig{
		// The leader restarts containers, and a restart policy would conflict with that.
		RestartPolicy:  container.RestartPolicy{Name: container.RestartPolicyDisabled},
		PortBindings:   nat.PortMap{port: {{HostIP: s.HostIP, HostPort: strconv.Itoa(s.HostPort)}}},
		OomScoreAdj:    s.OOMScoreAdj,
		CapDrop:        []string{"ALL"},
		CapAdd:         s.Capabilities,
		ReadonlyRootfs: !s.Writable,
		DNS:            s.DNS, DNSSearch: s.Search, ExtraHosts: s.Hosts,
		Tmpfs: map[string]string{},
		LogConfig: container.LogConfig{Type: "json-file", Config: map[string]string{
			"max-size": s.LogMaxSize, "max-file": strconv.Itoa(s.LogMaxFiles),
		}},
		Resources: container.Resources{
			Memory: s.MemoryBytes, MemorySwap: memoryAndSwap(s),
			NanoCPUs: s.NanoCPUs, CPUShares: s.CPUShares, PidsLimit: &s.PidsLimit,
		},
	}

	if s.Unpublished {
		host.PortBindings = nil
	}

	host.NetworkMode = container.NetworkMode(s.Network)
	if s.NoNetwork {
		host.NetworkMode = "none"
	}

	binds, tmpfs := p.layout.dockerMounts(d.linksSource(p.layout))
	for _, dir := range tmpfs {
		host.Tmpfs[dir] = cmp.Or(s.TmpfsOptions[withoutLinks(dir)], tmpfsOptions)
	}

	if err := d.addMounts(host, binds); err != nil {
		return "", err
	}

	p.setOptions(host)
	cfg := &container.Config{
		Image: p.image.name, Labels: s.AllLabels(), Env: s.Env, Entrypoint: s.Entrypoint, Cmd: s.Command, User: s.User,
		Hostname: s.Hostname, WorkingDir: s.WorkingDir, StopSignal: s.StopSignal, ExposedPorts: nat.PortSet{port: {}},
		Tty: s.TTY, OpenStdin: s.StdinOpen,
	}
	if slices.Equal(s.Entrypoint, []string{""}) {
		cfg.Entrypoint = []string{} // as Compose sends it; [""] would also drop the image's command
	}
	if s.Unpublished {
		cfg.ExposedPorts = nil
	}
	if s.StopTimeout > 0 {
		cfg.StopTimeout = new(wholeSeconds(s.StopTimeout))
	}

	if s.Attach != nil {
		cfg.User = cmp.Or(s.Attach.User, s.User) // only here, so that volumes and files still belong to the service's user
		cfg.Env = s.Attach.Environment(s.Env)
		cfg.WorkingDir = cmp.Or(s.Attach.WorkingDir, s.WorkingDir)
		cfg.Tty = s.Attach.Terminal
		cfg.OpenStdin = s.Attach.In != nil
		cfg.StdinOnce = s.Attach.In != nil
		if cfg.Tty && s.Attach.Size != (engine.Size{}) {
			host.ConsoleSize = [2]uint{s.Attach.Size.Height, s.Attach.Size.Width}
		}
	}

	return d.createContainer(ctx, cfg, host, s.Name)
}

// otherExposedPorts lists the TCP ports that an image exposes, or returns "" if port is one of
// them.
func otherExposedPorts(found image.InspectResponse, port int) string {
	if found.Config == nil {
		return ""
	}
	var ports []string
	for p := range found.Config.ExposedPorts {
		number, proto, _ := strings.Cut(p, "/")
		switch {
		case proto != "" && proto != "tcp":
		case number == strconv.Itoa(port):
			return ""
		default:
			ports = append(ports, number)
		}
	}
	slices.Sort(ports)
	return strings.Join(ports, ", ")
}

// tmpfsOptions are the default for /tmp and the spec's tmpfs mounts. By default, /tmp is the only
// place besides its volumes that a container may write to. 64 MiB holds four uploads of the largest
// body that the proxy accepts by default.
const tmpfsOptions = "rw,noexec,nosuid,nodev,size=64m"
