package docker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/image"
	"github.com/docker/go-connections/nat"

	"orch/agent/runner/engine"
)

// tmpfsOptions are the default for /tmp and the spec's tmpfs mounts. By default, /tmp is the only
// place besides its volumes that a container may write to. 64 MiB holds four uploads of the largest
// body that the proxy accepts by default.
const tmpfsOptions = "rw,noexec,nosuid,nodev,size=64m"

// Run creates and starts a container, or adopts a running one with the same name and all the
// labels. If such a container exists but is not running, because it has exited or failed to start,
// it is removed and recreated.
func (d *Engine) Run(ctx context.Context, s engine.Spec) (engine.Container, error) {
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	c, err := d.run(ctx, s)
	if errors.Is(err, errStartedEarly) { // recreate it, because the engine may not fully undo a failed start
		s.WaitForSlot, s.StartWhenPortFree = nil, false
		c, err = d.run(ctx, s)
	}
	if d.dropInit(&s, err) {
		s.WaitForSlot, s.StartWhenPortFree = nil, false // the failed start has already waited
		c, err = d.run(ctx, s)
	}
	if err != nil {
		return engine.Container{}, fmt.Errorf("run %s: %w", s.Name, err)
	}
	return c, nil
}

// run creates the container, waits for its slot, and starts it.
func (d *Engine) run(ctx context.Context, s engine.Spec) (engine.Container, error) {
	if err := s.Validate(); err != nil {
		return engine.Container{}, err
	}
	if err := d.connect(ctx); err != nil {
		return engine.Container{}, err
	}

	unlock, err := d.names.Lock(ctx, s.Name)
	if err != nil {
		return engine.Container{}, err
	}
	defer unlock()

	p, adopted, err := d.prepare(ctx, s)
	if err != nil || adopted.ID != "" {
		return adopted, err
	}

	id, adopted, err := d.claimName(ctx, p)
	if err != nil || adopted.ID != "" {
		return adopted, err
	}

	if err := d.startInSlot(ctx, id, s); err != nil {
		// Free the name and the disk space even if ctx is done.
		if kerr := d.Kill(context.WithoutCancel(ctx), id); kerr != nil {
			err = fmt.Errorf("%w (and removing it failed: %w)", err, kerr)
		}
		return engine.Container{}, err
	}

	c, err := d.Inspect(ctx, id)
	if found, ferr := d.api().ImageInspect(ctx, c.ImageID); err == nil && ferr == nil { // these are optional hints
		c.Fingerprint, c.Exposes = fingerprint(found), otherExposedPorts(found, s.ContainerPort)
	}

	return c, err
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
		cfg.Tty = s.Attach.Terminal
		cfg.OpenStdin = s.Attach.In != nil
		cfg.StdinOnce = s.Attach.In != nil
		if cfg.Tty && s.Attach.Size != (engine.Size{}) {
			host.ConsoleSize = [2]uint{s.Attach.Size.Height, s.Attach.Size.Width}
		}
	}

	return d.createContainer(ctx, cfg, host, s.Name)
}

func (d *Engine) start(ctx context.Context, id string) error {
	d.addresses.starts.Add(1)
	defer d.addresses.starts.Add(1)
	if err := d.api().ContainerStart(ctx, id, container.StartOptions{}); err != nil {
		return fmt.Errorf("start: %w", classifyStart(err))
	}
	return nil
}

// Kill kills and removes a container, even if it is paused. It succeeds if the container does not
// exist. Anonymous volumes are adopted first: see AdoptVolumes.
func (d *Engine) Kill(ctx context.Context, id string) error {
	adopted, err := d.adoptVolumes(ctx, id)
	if err != nil {
		return err
	}
	d.announceRemoval(ctx, id)
	volumes := removeVolumes
	if len(adopted) > 0 {
		volumes = keepVolumes
	}
	if err := d.remove(ctx, id, volumes); err != nil {
		return err
	}
	d.releaseAdopted(ctx, adopted)
	return nil
}

// volumeRemoval is what happens to the anonymous volumes of a container that is removed.
type volumeRemoval int

const (
	keepVolumes volumeRemoval = iota
	removeVolumes
)

func (d *Engine) remove(ctx context.Context, id string, volumes volumeRemoval) error {
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	if err := d.connect(ctx); err != nil {
		return err
	}
	d.spares.forget(id)
	options := container.RemoveOptions{Force: true, RemoveVolumes: volumes == removeVolumes}
	err := d.api().ContainerRemove(ctx, id, options)
	switch {
	case err == nil || errdefs.IsNotFound(err):
		d.addresses.entries.Clear() // it may have the container's labels
		return nil
	case errdefs.IsConflict(err): // another removal is in progress
		return d.waitForRemoval(ctx, id)
	}
	return fmt.Errorf("kill %.12s: %w", id, classify(err))
}

// removalPollInterval is the time between checks of a removal, which takes about 0.1 s.
const removalPollInterval = 20 * time.Millisecond

// waitForRemoval waits for a removal that another caller started.
func (d *Engine) waitForRemoval(ctx context.Context, id string) error {
	tick := time.NewTicker(removalPollInterval)
	defer tick.Stop()
	for {
		_, err := d.inspectOrList(ctx, id)
		switch {
		case errdefs.IsNotFound(err):
			return nil
		case err != nil:
			return fmt.Errorf("wait for the removal of %.12s: %w", id, classify(err))
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("wait for the removal of %.12s: %w", id, context.Cause(ctx))
		case <-tick.C:
		}
	}
}
