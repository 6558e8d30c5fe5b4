package docker

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/prometheus/procfs"

	"orch/agent/runner/engine"
)

// processCacheTime is how long an unused entry of Docker.processes is kept.
const processCacheTime = time.Minute

// hostKernelRuntimes run a container on the host's kernel, whose tables therefore list its sockets. A sandbox such
// as gVisor or Kata has its own network stack, and leaves those tables empty.
var hostKernelRuntimes = []string{
	"runc", "crun", "youki", "nvidia", "sysbox-runc", "docker-runc", "oci",
	"io.containerd.runc.v1", "io.containerd.runc.v2", "io.containerd.runtime.v1.linux",
}

// listenScope says from where a port accepts connections.
type listenScope int

const (
	listensNowhere listenScope = iota // or it is unknown
	listensOnLoopback
	listensOnNetwork
)

// ListensOnLoopback reports whether a container listens on a TCP port only at its own loopback address. It is
// false if that is unknown, as with a remote engine or one in another PID namespace.
func (d *Engine) ListensOnLoopback(ctx context.Context, id string, port int) bool {
	process, visible := d.findMainProcess(ctx, id)
	if !visible || process.isSandboxed {
		return false
	}

	process.sockets.forgetListeners() // the result can roll an update back, so it must be current
	return process.sockets.listenScope(port) == listensOnLoopback
}

// ListensOnNetwork reports whether a container listens on a TCP port at an address other than loopback. It is
// false if that is unknown. The container's program sees no connection, and repeated calls for a running container
// do not query the engine.
func (d *Engine) ListensOnNetwork(ctx context.Context, id string, port int) bool {
	process, visible := d.findMainProcess(ctx, id)
	return visible && process.listensOnNetwork(port)
}

// ListensOnPort is ListensOnNetwork for a caller that acts on a closed port. known is false if this node can never see
// the container's sockets. An error means that it could not look now.
func (d *Engine) ListensOnPort(ctx context.Context, id string, port int) (listens, known bool, err error) {
	process, visible := d.findMainProcess(ctx, id)
	if !visible {
		value, _ := d.processes.Load(id)
		if cached, found := value.(*mainProcess); found && !cached.wasVisible {
			return false, false, nil
		}
		return false, false, fmt.Errorf("the engine shows no process of container %s", id)
	}

	return process.listensOnNetwork(port), !process.isSandboxed || process.addr.IsValid(), nil
}

// mainProcess is the first process of a container, with what repeated checks need to know of the container.
type mainProcess struct {
	pid           int
	containerID   string
	addr          netip.Addr // invalid if this host cannot reach the container directly
	mounts        []container.MountPoint
	clientPorts   clientPorts
	sockets       *socketTables
	readUsage     engine.UsageReader
	healthCommand []string
	isSandboxed   bool
	wasVisible    bool
	expiry        *time.Timer
}

// listensOnNetwork reads the kernel's tables only if the much cheaper SYN has no answer, as from a server whose
// backlog is full.
func (p *mainProcess) listensOnNetwork(port int) bool {
	if p.addr.IsValid() && answersSYN(netip.AddrPortFrom(p.addr, uint16(port))) {
		p.sockets.forgetListeners()
		return true
	}

	return !p.isSandboxed && p.sockets.listenScope(port) == listensOnNetwork
}

// isVisible is false once the process has exited, even if another has its PID.
func (p *mainProcess) isVisible() bool { return isInContainer(p.pid, p.containerID) }

// findMainProcess returns the first process of a running container, if this process can see it.
func (d *Engine) findMainProcess(ctx context.Context, id string) (process *mainProcess, visible bool) {
	value, _ := d.processes.Load(id)
	cached, found := value.(*mainProcess)
	if found && !cached.wasVisible {
		return nil, false
	}
	if found && cached.isVisible() {
		cached.expiry.Reset(processCacheTime)
		return cached, true
	}

	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()

	if d.connect(ctx) != nil {
		return nil, false
	}
	c, err := d.api().ContainerInspect(ctx, id)
	if err != nil || c.State == nil || c.State.Pid == 0 || c.Config == nil || c.HostConfig == nil {
		return nil, false
	}

	p := d.newMainProcess(c)
	p.wasVisible = p.isVisible()
	p.expiry = time.AfterFunc(processCacheTime, func() { d.processes.CompareAndDelete(id, p) })
	d.processes.Store(id, p)
	return p, p.wasVisible
}

func (d *Engine) newMainProcess(c container.InspectResponse) *mainProcess {
	p := &mainProcess{
		pid: c.State.Pid, containerID: c.ID, mounts: c.Mounts, clientPorts: clientPortsOf(c),
		sockets:     &socketTables{proc: procfs.DefaultMountPoint, pid: c.State.Pid},
		isSandboxed: !slices.Contains(hostKernelRuntimes, c.HostConfig.Runtime),
		readUsage:   openCgroupUsage(c.State.Pid, c.ID), healthCommand: healthCommandOf(c.Config),
	}

	if c.NetworkSettings != nil {
		addr, _ := netip.ParseAddrPort(d.bridgeAddr(c.NetworkSettings.Networks, "0"))
		p.addr = addr.Addr()
	}
	return p
}
