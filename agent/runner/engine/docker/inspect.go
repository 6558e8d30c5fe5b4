package docker

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/network"

	"orch/agent/runner/engine"
	"orch/fsm"
)

// Inspect returns one container by ID or name.
func (d *Engine) Inspect(ctx context.Context, id string) (engine.Container, error) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()

	if err := d.connect(ctx); err != nil {
		return engine.Container{}, err
	}

	r, err := d.inspectOrList(ctx, id)
	if err != nil {
		return engine.Container{}, fmt.Errorf("inspect %.64s: %w", id, classify(err))
	}

	c := engine.Container{ID: r.ID, Name: strings.TrimPrefix(r.Name, "/"), Image: r.Config.Image, ImageID: r.Image, Labels: r.Config.Labels}
	c.Created, _ = time.Parse(time.RFC3339Nano, r.Created)

	if r.State != nil {
		c.State = r.State.Status
		c.ExitCode = r.State.ExitCode
		c.Reason = r.State.Error
		if r.State.OOMKilled {
			c.Reason = fsm.ReasonOutOfMemory
		}
	}

	c.AnonymousVolumes = d.hasAnonymous(c, r.Mounts)
	for port, bindings := range r.HostConfig.PortBindings {
		for _, b := range bindings {
			c.HostIP = b.HostIP
			c.HostPort, _ = strconv.Atoi(b.HostPort)
		}
		if c.State == engine.StateRunning && r.NetworkSettings != nil {
			c.Addr = d.bridgeAddr(r.NetworkSettings.Networks, port.Port())
		}
	}

	return c, nil
}

// bridgeAddr returns the address at which this host reaches a container directly, or "" if only the
// published port works. It bypasses Docker's userland proxy, which accepts connections before the
// container listens and halves the throughput.
func (d *Engine) bridgeAddr(nets map[string]*network.EndpointSettings, port string) string {
	e := nets[network.NetworkBridge]
	for _, name := range slices.Sorted(maps.Keys(nets)) {
		if e == nil && strings.HasPrefix(name, NetworkPrefix) {
			e = nets[name]
		}
	}
	if e != nil && e.IPAddress != "" && !d.IsRootless() {
		return net.JoinHostPort(e.IPAddress, port)
	}
	return ""
}

// List returns every container that has all the labels, running or not.
func (d *Engine) List(ctx context.Context, labels map[string]string) ([]engine.Container, error) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()

	if err := d.connect(ctx); err != nil {
		return nil, err
	}

	list, err := d.api().ContainerList(ctx, container.ListOptions{All: true, Filters: labelFilter(labels)})
	if err != nil {
		return nil, fmt.Errorf("list containers: %w", classify(err))
	}

	out := make([]engine.Container, 0, len(list))
	for _, s := range list {
		if c, complete := d.fromSummary(s); complete {
			out = append(out, c)
			continue
		}

		if c, isLocked := d.copyLocks.lockedContainer(s.ID); isLocked { // Inspect would wait for the copy
			out = append(out, c)
			continue
		}

		c, err := d.Inspect(ctx, s.ID)
		if errors.Is(err, engine.ErrNotFound) {
			continue // removed in the meantime
		}
		if err != nil {
			return nil, err
		}
		out = append(out, c)
	}

	return out, nil
}

// fromSummary converts a list entry, and reports whether the result is complete. This saves an
// inspect call per container in every pass. The entry of an exited container lacks the port and the
// exit code. A created container has neither and is not inspected, because that would block until
// it has started, which takes many seconds on a slow disk.
func (d *Engine) fromSummary(s container.Summary) (engine.Container, bool) {
	if len(s.Names) > 0 && s.State == engine.StateExited {
		c := engine.Container{ID: s.ID, Name: strings.TrimPrefix(s.Names[0], "/"), Image: s.Image, Labels: s.Labels, State: s.State}
		if c.IsKept() { // how it exited no longer matters
			return c, true
		}
	}

	isRunningOrCreated := s.State == engine.StateRunning || s.State == engine.StateCreated
	if !isRunningOrCreated || len(s.Names) == 0 || s.NetworkSettings == nil {
		return engine.Container{}, false
	}

	c := engine.Container{
		ID: s.ID, Name: strings.TrimPrefix(s.Names[0], "/"), Image: s.Image, Labels: s.Labels,
		State: s.State, Created: time.Unix(s.Created, 0),
	}
	c.AnonymousVolumes = d.hasAnonymous(c, s.Mounts)

	for _, p := range s.Ports {
		if p.PublicPort != 0 && p.Type == "tcp" {
			c.HostIP, c.HostPort = p.IP, int(p.PublicPort)
			c.Addr = d.bridgeAddr(s.NetworkSettings.Networks, strconv.Itoa(int(p.PrivatePort)))
		}
	}

	if s.State == engine.StateCreated {
		return c, true
	}

	return c, c.HostPort != 0 && (c.Addr != "" || d.IsRootless())
}

// IsRootless reports whether the engine was rootless when it last responded.
func (d *Engine) IsRootless() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.rootless
}

func labelFilter(labels map[string]string) filters.Args {
	f := filters.NewArgs()
	for k, v := range labels {
		f.Add("label", k+"="+v)
	}
	return f
}
