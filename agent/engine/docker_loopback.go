package engine

import (
	"context"
	"errors"
	"fmt"
	"io/fs"

	"github.com/prometheus/procfs"
)

// tcpListen is the state of a listening socket in /proc/net/tcp.
const tcpListen = 0x0A

// ListensOnLoopback reports whether a container listens on a TCP port only at its own loopback address. It is
// false if that is unknown, as with a remote engine or one in another PID namespace.
func (d *Docker) ListensOnLoopback(ctx context.Context, id string, port int) bool {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()

	if d.connect(ctx) != nil {
		return false
	}
	c, err := d.api().ContainerInspect(ctx, id)
	if err != nil || c.State == nil {
		return false
	}

	if _, err := pidInContainer(c.State.Pid, c.ID); err != nil {
		return false
	}
	return listensOnLoopback(fmt.Sprintf("/proc/%d", c.State.Pid), port)
}

// listensOnLoopback reads the sockets of a network namespace from the directory of one of its processes.
func listensOnLoopback(processDir string, port int) bool {
	proc, err := procfs.NewFS(processDir)
	if err != nil {
		return false
	}
	//lint:ignore SA1019 netlink would have to enter the network namespace of the container.
	ipv4, err := proc.NetTCP()
	if err != nil {
		return false
	}
	//lint:ignore SA1019 netlink would have to enter the network namespace of the container.
	ipv6, err := proc.NetTCP6()
	if err != nil && !errors.Is(err, fs.ErrNotExist) { // a kernel may have no IPv6
		return false
	}

	listens := false
	for _, socket := range append(ipv4, ipv6...) {
		if socket.St != tcpListen || socket.LocalPort != uint64(port) {
			continue
		}
		if !socket.LocalAddr.IsLoopback() {
			return false
		}
		listens = true
	}
	return listens
}
