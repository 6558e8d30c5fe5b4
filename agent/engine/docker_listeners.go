package engine

import (
	"bufio"
	"context"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/docker/docker/api/types/container"
)

// tcpListen is the state of a listening socket in /proc/net/tcp.
const tcpListen = "0A"

// processCacheTime is how long an unused entry of Docker.processes is kept.
const processCacheTime = time.Minute

// listenScope says from where a port accepts connections.
type listenScope int

const (
	listensNowhere listenScope = iota // or it is unknown
	listensOnLoopback
	listensOnNetwork
)

// ListensOnLoopback reports whether a container listens on a TCP port only at its own loopback address. It is
// false if that is unknown, as with a remote engine or one in another PID namespace.
func (d *Docker) ListensOnLoopback(ctx context.Context, id string, port int) bool {
	return d.listenScope(ctx, id, port) == listensOnLoopback
}

// ListensOnNetwork reports whether a container listens on a TCP port at an address other than loopback. It is
// false if that is unknown. Repeated calls for a running container do not query the engine.
func (d *Docker) ListensOnNetwork(ctx context.Context, id string, port int) bool {
	return d.listenScope(ctx, id, port) == listensOnNetwork
}

func (d *Docker) listenScope(ctx context.Context, id string, port int) listenScope {
	process, visible := d.findMainProcess(ctx, id)
	if !visible {
		return listensNowhere
	}
	return readListenScope(fmt.Sprintf("/proc/%d", process.pid), port)
}

// mainProcess is the first process of a container.
type mainProcess struct {
	pid         int
	containerID string
	mounts      []container.MountPoint
	wasVisible  bool
	expiry      *time.Timer
}

// isVisible is false once the process has exited, even if another has its PID.
func (p *mainProcess) isVisible() bool {
	_, err := pidInContainer(p.pid, p.containerID)
	return err == nil
}

// findMainProcess returns the first process of a running container, if this process can see it.
func (d *Docker) findMainProcess(ctx context.Context, id string) (process *mainProcess, visible bool) {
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
	if err != nil || c.State == nil || c.State.Pid == 0 {
		return nil, false
	}

	p := &mainProcess{pid: c.State.Pid, containerID: c.ID, mounts: c.Mounts}
	p.wasVisible = p.isVisible()
	p.expiry = time.AfterFunc(processCacheTime, func() { d.processes.CompareAndDelete(id, p) })
	d.processes.Store(id, p)
	return p, p.wasVisible
}

// readListenScope reads the sockets of a network namespace from the directory of one of its processes.
func readListenScope(processDir string, port int) listenScope {
	scope := listensNowhere
	for _, table := range []string{"net/tcp", "net/tcp6"} {
		addrs, err := readListeners(filepath.Join(processDir, table), port)
		if err != nil && !errors.Is(err, fs.ErrNotExist) { // a kernel may have no IPv6
			return listensNowhere
		}

		for _, addr := range addrs {
			if !addr.IsLoopback() {
				return listensOnNetwork
			}
			scope = listensOnLoopback
		}
	}
	return scope
}

// readListeners returns the addresses that listen on a port. The kernel lists listeners first, so the
// connections, of which there may be many thousands, are not read.
func readListeners(table string, port int) (addrs []net.IP, err error) {
	portSuffix := fmt.Sprintf(":%04X", port)

	for fields, err := range readSocketTable(table) { // number, local address, remote address, state, and more
		if err != nil {
			return nil, err
		}
		if len(fields) < 4 || fields[3] != tcpListen {
			break
		}

		if text, ok := strings.CutSuffix(fields[1], portSuffix); ok {
			addr, err := parseSocketAddr(text)
			if err != nil {
				return nil, err
			}
			addrs = append(addrs, addr)
		}
	}
	return addrs, nil
}

// readSocketTable yields the fields of each socket in a table of /proc/net, and then any error.
func readSocketTable(table string) iter.Seq2[[]string, error] {
	return func(yield func([]string, error) bool) {
		file, err := os.Open(table)
		if err != nil {
			yield(nil, err)
			return
		}
		defer file.Close()

		lines := bufio.NewScanner(file)
		lines.Scan() // the header

		for lines.Scan() {
			if !yield(strings.Fields(lines.Text()), nil) {
				return
			}
		}
		if err := lines.Err(); err != nil {
			yield(nil, err)
		}
	}
}

// parseSocketAddr parses an address that is printed as words of 32 bits in the byte order of the host.
func parseSocketAddr(text string) (addr net.IP, err error) {
	words, err := hex.DecodeString(text)
	if err != nil || len(words)%4 != 0 {
		return nil, fmt.Errorf("invalid socket address %q", text)
	}

	for word := range slices.Chunk(words, 4) {
		addr = binary.NativeEndian.AppendUint32(addr, binary.BigEndian.Uint32(word))
	}
	return addr, nil
}
