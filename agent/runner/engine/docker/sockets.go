package docker

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/go-connections/nat"

	"orch/fsm/appspec"
)

// udpUnconnected is the state in /proc/net/udp of a socket that receives from anybody.
const udpUnconnected = "07"

// firstDynamicPort begins the range of RFC 6335, from which some resolvers choose their ports themselves.
const firstDynamicPort = 49152

// The values in /proc/net/unix.
const (
	unixListenFlags  = "00010000"
	unixDatagramType = "0002"
	unixPathField    = 7
)

// Listens reports whether other containers can connect to a container: by TCP or UDP beyond loopback, or through a Unix
// socket in a mount. known is false if its sockets cannot be seen.
func (d *Engine) Listens(ctx context.Context, id string) (listens, known bool) {
	process, visible := d.findMainProcess(ctx, id)
	if !visible || process.isSandboxed {
		return false, false
	}

	listens, err := process.hasServerSocket()
	return listens, err == nil
}

// hasServerSocket reads the Unix sockets last, so that it fails if the process has exited meanwhile.
func (p *mainProcess) hasServerSocket() (bool, error) {
	listeners, err := p.sockets.tcpListeners()
	if err != nil {
		return false, err
	}
	if slices.ContainsFunc(listeners, func(l netip.AddrPort) bool { return !l.Addr().IsLoopback() }) {
		return true, nil
	}

	for _, table := range []string{"udp", "udp6"} {
		found, err := hasUDPServer(p.sockets.path(table), p.clientPorts)
		if found {
			return true, nil
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) { // a kernel may have no IPv6
			return false, err
		}
	}

	paths, err := readUnixSocketPaths(p.sockets.path("unix"))
	isShared := func(socket string) bool {
		return slices.ContainsFunc(p.mounts, func(m container.MountPoint) bool { return isSocketInMount(socket, m) })
	}
	return slices.ContainsFunc(paths, isShared), err
}

// hasUDPServer reports whether a table of UDP sockets has a server beyond loopback.
func hasUDPServer(table string, clients clientPorts) (bool, error) {
	for fields, err := range readSocketTable(table) { // number, local address, remote address, state, and more
		if err != nil {
			return false, err
		}
		if len(fields) < 4 || fields[3] != udpUnconnected {
			continue
		}

		local, err := parseSocketAddr(fields[1])
		if err != nil {
			return false, err
		}
		if !local.Addr().IsLoopback() && !clients.contains(int(local.Port())) {
			return true, nil
		}
	}
	return false, nil
}

// clientPorts are the UDP ports that a container's clients may have. The socket of a resolver or of a statsd client
// differs from a server's only in its port.
type clientPorts struct {
	ephemeral portRange
	servers   []portRange // what the container has exposed or reserved
}

type portRange struct{ first, last int }

func (r portRange) contains(port int) bool { return r.first <= port && port <= r.last }

func (c clientPorts) contains(port int) bool {
	if slices.ContainsFunc(c.servers, func(r portRange) bool { return r.contains(port) }) {
		return false
	}
	return c.ephemeral.contains(port) || port >= firstDynamicPort
}

// clientPortsOf reads the sysctls of a running container, so the kernel has already accepted their values.
func clientPortsOf(c container.InspectResponse) clientPorts {
	sysctls := c.HostConfig.Sysctls
	ports := clientPorts{ephemeral: portRange{appspec.FirstEphemeralPort, appspec.LastEphemeralPort}}

	// As in the kernel, a number that is missing keeps its default.
	fmt.Sscan(sysctls["net.ipv4.ip_local_port_range"], &ports.ephemeral.first, &ports.ephemeral.last)

	for text := range strings.SplitSeq(sysctls["net.ipv4.ip_local_reserved_ports"], ",") {
		if first, last, err := nat.ParsePortRangeToInt(strings.TrimSpace(text)); err == nil && first > 0 {
			ports.servers = append(ports.servers, portRange{first, last})
		}
	}

	for exposed := range c.Config.ExposedPorts {
		// A media server's range of thousands of ports would take in the ports of its clients too.
		if port := exposed.Int(); exposed.Proto() == "udp" && port < appspec.FirstEphemeralPort {
			ports.servers = append(ports.servers, portRange{port, port})
		}
	}
	return ports
}

// readUnixSocketPaths returns the paths of the servers, as their programs have spelled them. The table also has the
// far end of each connection that the container has made, with the path of another container's server.
func readUnixSocketPaths(table string) (paths []string, err error) {
	for fields, err := range readSocketTable(table) { // number, references, protocol, flags, type, state, inode, path
		if err != nil {
			return nil, err
		}
		if len(fields) <= unixPathField || (fields[3] != unixListenFlags && fields[4] != unixDatagramType) {
			continue
		}

		socket := strings.Join(fields[unixPathField:], " ")
		if isAbstract := strings.HasPrefix(socket, "@"); !isAbstract {
			paths = append(paths, socket)
		}
	}
	return paths, nil
}

// isSocketInMount reports whether a socket's file is in a mount that other containers may have too. Its path may be
// relative or lead through a link, so its endings are also looked up in the mount's source.
func isSocketInMount(socket string, m container.MountPoint) bool {
	if m.Type == mount.TypeTmpfs || !m.RW {
		return false
	}
	if path.IsAbs(socket) && isBelow(path.Clean(socket), withoutLinks(m.Destination)) {
		return true
	}

	for ending := path.Clean("/" + socket)[1:]; ending != ""; _, ending, _ = strings.Cut(ending, "/") {
		if info, err := os.Lstat(filepath.Join(m.Source, ending)); err == nil && info.Mode().Type() == fs.ModeSocket {
			return true
		}
	}
	return false
}
