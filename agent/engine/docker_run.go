package engine

import (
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
)

// tmpfsOptions of /tmp, the only place a container may write besides its volumes unless its
// spec names more: 64 MiB holds one upload of the largest body the proxy lets through, four times.
const tmpfsOptions = "rw,noexec,nosuid,nodev,size=64m"

// Run creates and starts a container, or adopts the running one of that name that
// has all the labels. One of ours by that name that does not run is the remainder
// of a failed start or has ended: it is removed and made anew.
func (d *Docker) Run(ctx context.Context, s Spec) (Container, error) {
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	c, err := d.run(ctx, s)
	if errors.Is(err, errStartedEarly) { // a new one: the engine may not undo all of a start that fails
		s.Room, s.Heir = nil, false
		c, err = d.run(ctx, s)
	}
	if d.dropInit(&s, err) {
		s.Room, s.Heir = nil, false // room was made before the start that failed
		c, err = d.run(ctx, s)
	}
	if err != nil {
		return Container{}, fmt.Errorf("run %s: %w", s.Name, err)
	}
	return c, nil
}

// run creates the container, waits until room is made for it, and starts it.
func (d *Docker) run(ctx context.Context, s Spec) (Container, error) {
	if err := s.validate(); err != nil {
		return Container{}, err
	}
	if err := d.connect(ctx); err != nil {
		return Container{}, err
	}
	unlock, err := d.names.lock(ctx, s.Name)
	if err != nil {
		return Container{}, err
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
		// The name and its disk are given back even where ctx has ended.
		if kerr := d.Kill(context.WithoutCancel(ctx), id); kerr != nil {
			err = fmt.Errorf("%w (and it was left behind: %w)", err, kerr)
		}
		return Container{}, err
	}
	c, err := d.Inspect(ctx, id)
	if found, ferr := d.api().ImageInspect(ctx, c.ImageID); err == nil && ferr == nil { // hints: all goes on without
		c.Fingerprint, c.Exposes = fingerprint(found), otherExposedPorts(found, s.ContainerPort)
	}
	return c, err
}

// otherExposedPorts lists the TCP ports that an image names, unless port is one of them.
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

// prepare plans a container and creates its volumes, or returns the container if it runs already.
func (d *Docker) prepare(ctx context.Context, s Spec) (p containerPlan, adopted Container, err error) {
	p, err = d.planContainer(ctx, s)
	if err == nil && len(p.image.volumes) > 0 {
		// A container of this name may have anonymous volumes, whose places must stay free.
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
	return p, Container{}, err
}

// claimName takes the name: by the ID of a spare or a new container, or by one that runs already.
func (d *Docker) claimName(ctx context.Context, p containerPlan) (id string, adopted Container, err error) {
	if id := d.claimSpare(ctx, p); id != "" {
		return id, Container{}, nil
	}
	for range 2 {
		id, err := d.create(ctx, p)
		if err == nil {
			return id, Container{}, nil
		}
		if !errdefs.IsConflict(err) {
			return "", Container{}, fmt.Errorf("create: %w", classifyCreate(err))
		}
		if running, err := d.freeName(ctx, p.Spec); err != nil || running.ID != "" {
			return "", running, err
		}
	}
	return "", Container{}, fmt.Errorf("%w: it came back when it was removed", ErrNameTaken)
}

// freeName removes an ended container of ours that has the spec's name, or returns the running one.
func (d *Docker) freeName(ctx context.Context, s Spec) (running Container, err error) {
	c, err := d.Inspect(ctx, s.Name)
	switch {
	case errdefs.IsNotFound(err):
		return Container{}, nil
	case err != nil:
		return Container{}, err
	case c.Name != s.Name || !hasLabels(c.Labels, s.Labels):
		return Container{}, fmt.Errorf("%w: container %.12s", ErrNameTaken, c.ID)
	case c.State == stateRunning:
		return c, nil
	}
	return Container{}, d.Kill(ctx, c.ID)
}

func (d *Docker) create(ctx context.Context, p containerPlan) (string, error) {
	s := p.withDefaults()
	port := nat.Port(strconv.Itoa(s.ContainerPort) + "/tcp")
	host := &container.HostConfig{
		// Healing is the leader's: an engine that restarts too would fight it.
		RestartPolicy:  container.RestartPolicy{Name: container.RestartPolicyDisabled},
		PortBindings:   nat.PortMap{port: {{HostIP: s.HostIP, HostPort: strconv.Itoa(s.HostPort)}}},
		CapDrop:        []string{"ALL"},
		CapAdd:         s.Capabilities,
		SecurityOpt:    []string{"no-new-privileges"},
		ReadonlyRootfs: !s.Writable,
		DNS:            s.DNS, DNSSearch: s.Search, ExtraHosts: s.Hosts,
		Tmpfs: map[string]string{},
		LogConfig: container.LogConfig{Type: "json-file", Config: map[string]string{
			"max-size": s.LogMaxSize, "max-file": strconv.Itoa(s.LogMaxFiles),
		}},
		Resources: container.Resources{
			Memory: s.MemoryBytes, MemorySwap: s.MemoryBytes, // no swap on top
			NanoCPUs: s.NanoCPUs, PidsLimit: &s.PidsLimit,
		},
	}
	if s.Unpublished {
		host.PortBindings = nil
	}
	binds, tmpfs := p.layout.dockerMounts(d.linksSource(p.layout))
	for _, dir := range tmpfs {
		host.Tmpfs[dir] = tmpfsOptions
	}
	if err := d.addMounts(host, binds); err != nil {
		return "", err
	}
	p.setOptions(host)
	cfg := &container.Config{
		Image: p.image.name, Labels: s.Labels, Env: s.Env, Entrypoint: s.Entrypoint, Cmd: s.Command, User: s.User,
		Hostname: s.Hostname, WorkingDir: s.WorkingDir, StopSignal: s.StopSignal, ExposedPorts: nat.PortSet{port: {}},
	}
	if s.Unpublished {
		cfg.ExposedPorts = nil
	}
	if s.Talks != nil {
		cfg.Tty, cfg.OpenStdin, cfg.StdinOnce = s.Talks.Terminal, s.Talks.In != nil, s.Talks.In != nil
		if cfg.Tty && s.Talks.Size != (Size{}) {
			host.ConsoleSize = [2]uint{s.Talks.Size.Height, s.Talks.Size.Width}
		}
	}
	return d.createContainer(ctx, cfg, host, s.Name)
}

func (d *Docker) start(ctx context.Context, id string) error {
	if err := d.api().ContainerStart(ctx, id, container.StartOptions{}); err != nil {
		return fmt.Errorf("start: %w", classifyStart(err))
	}
	return nil
}

// Kill ends a container at once, paused or not, and removes it; one that is gone
// is success. Its anonymous volumes are adopted first: see AdoptVolumes.
func (d *Docker) Kill(ctx context.Context, id string) error {
	adopted, err := d.adoptVolumes(ctx, id)
	if err != nil {
		return err
	}
	if err := d.remove(ctx, id, len(adopted) == 0); err != nil {
		return err
	}
	d.releaseAdopted(ctx, adopted)
	return nil
}

func (d *Docker) remove(ctx context.Context, id string, withVolumes bool) error {
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	if err := d.connect(ctx); err != nil {
		return err
	}
	d.spares.forget(id)
	err := d.api().ContainerRemove(ctx, id, container.RemoveOptions{Force: true, RemoveVolumes: withVolumes})
	switch {
	case err == nil || errdefs.IsNotFound(err):
		return nil
	case errdefs.IsConflict(err): // somebody else's removal is under way
		return d.waitForRemoval(ctx, id)
	}
	return fmt.Errorf("kill %.12s: %w", id, classify(err))
}

// removalPollInterval is the wait between looks at a removal; one takes about 0.1 s.
const removalPollInterval = 20 * time.Millisecond

// waitForRemoval waits until a removal that somebody else began has ended.
func (d *Docker) waitForRemoval(ctx context.Context, id string) error {
	tick := time.NewTicker(removalPollInterval)
	defer tick.Stop()
	for {
		_, err := d.api().ContainerInspect(ctx, id)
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

// Stop sends SIGTERM, after grace (rounded up to seconds) SIGKILL, and removes the
// container; one that is gone is success.
func (d *Docker) Stop(ctx context.Context, id string, grace time.Duration) error {
	stopCtx, cancel := context.WithTimeout(ctx, grace+changeTimeout)
	defer cancel()
	if err := d.connect(stopCtx); err != nil {
		return err
	}
	seconds := int((grace + time.Second - 1) / time.Second)
	err := d.api().ContainerStop(stopCtx, id, container.StopOptions{Timeout: &seconds})
	if err != nil && !errdefs.IsNotFound(err) {
		return fmt.Errorf("stop %.12s: %w", id, classify(err))
	}
	return d.Kill(ctx, id)
}
