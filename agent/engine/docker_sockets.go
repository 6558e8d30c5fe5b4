package engine

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
)

// udpUnconnected is the state in /proc/net/udp of a socket that receives from anybody.
const udpUnconnected = "07"

// firstEphemeralPort begins the range from which Linux gives ports to clients. The UDP socket of a resolver or of a
// statsd client differs from a server's only in that.
const firstEphemeralPort = 32768

// The values in /proc/net/unix.
const (
	unixListenFlags  = "00010000"
	unixDatagramType = "0002"
	unixPathField    = 7
)

// Listens reports whether other containers can connect to a container: by TCP or UDP beyond loopback, or through a Unix
// socket in a mount. known is false if its sockets cannot be seen.
func (d *Docker) Listens(ctx context.Context, id string) (listens, known bool) {
	process, visible := d.findMainProcess(ctx, id)
	if !visible {
		return false, false
	}

	listens, err := hasServerSocket(fmt.Sprintf("/proc/%d", process.pid), process.mounts)
	return listens, err == nil
}

// hasServerSocket reads the Unix sockets last, so that it fails if the process has exited meanwhile.
func hasServerSocket(processDir string, mounts []container.MountPoint) (bool, error) {
	for _, table := range []string{"net/tcp", "net/tcp6", "net/udp", "net/udp6"} {
		found, err := hasNetworkServer(filepath.Join(processDir, table))
		if found {
			return true, nil
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) { // a kernel may have no IPv6
			return false, err
		}
	}

	paths, err := readUnixSocketPaths(filepath.Join(processDir, "net/unix"))
	isShared := func(socket string) bool {
		return slices.ContainsFunc(mounts, func(m container.MountPoint) bool { return isSocketInMount(socket, m) })
	}
	return slices.ContainsFunc(paths, isShared), err
}

// hasNetworkServer reports whether a table of TCP or UDP sockets has a server beyond loopback.
func hasNetworkServer(table string) (bool, error) {
	isTCP := strings.HasPrefix(filepath.Base(table), "tcp")

	for fields, err := range readSocketTable(table) { // number, local address, remote address, state, and more
		if err != nil {
			return false, err
		}
		if len(fields) < 4 || (isTCP && fields[3] != tcpListen) {
			break // the kernel lists TCP listeners first
		}

		addrText, portText, _ := strings.Cut(fields[1], ":")
		addr, addrErr := parseSocketAddr(addrText)
		port, portErr := strconv.ParseUint(portText, 16, 16)
		if err := errors.Join(addrErr, portErr); err != nil {
			return false, err
		}

		isServer := isTCP || (fields[3] == udpUnconnected && port < firstEphemeralPort)
		if isServer && !addr.IsLoopback() {
			return true, nil
		}
	}
	return false, nil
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
