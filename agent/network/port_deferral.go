package network

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"

	"orch/agent/cluster/datadir"
	"orch/agent/lib/disk"
	"orch/fsm"
)

// PortDeferral keeps a node off its HTTP and HTTPS ports while a Compose application still serves them. The node
// cannot just take them when they are free, because that is also so while Docker or a container restarts.
type PortDeferral struct {
	file   string
	ending sync.Mutex
	ended  chan struct{}
}

// LoadPortDeferral returns a deferral that is active if the data directory has datadir.DeferPortsFile.
func LoadPortDeferral(dataDir string) *PortDeferral {
	d := &PortDeferral{file: filepath.Join(dataDir, datadir.DeferPortsFile), ended: make(chan struct{})}
	if _, err := os.Stat(d.file); err != nil { // datadir.Open reports an unusable directory
		close(d.ended)
	}
	return d
}

// Active reports whether the ports must be left alone. It accepts a nil receiver.
func (d *PortDeferral) Active() bool {
	if d == nil {
		return false
	}
	select {
	case <-d.ended:
		return false
	default:
		return true
	}
}

// Wait returns true once the ports may be opened, or false if ctx is done first.
func (d *PortDeferral) Wait(ctx context.Context) bool {
	select {
	case <-d.ended:
		return true
	case <-ctx.Done():
		return false
	}
}

// End ends an active deferral for good, unless check fails, and calls open.
func (d *PortDeferral) End(check, open func() error) error {
	d.ending.Lock()
	defer d.ending.Unlock()

	if !d.Active() {
		return nil
	}
	if err := check(); err != nil {
		return err
	}

	if err := os.Remove(d.file); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := disk.SyncDir(filepath.Dir(d.file)); err != nil {
		return fmt.Errorf("remove %s: %w", d.file, err)
	}
	if err := open(); err != nil {
		return errors.Join(err, disk.WriteAtomically(d.file, nil)) // Compose keeps the ports, also after a reboot
	}

	close(d.ended)
	return nil
}

// DeferredPortsNote is the status note about a node whose deferral is active.
func DeferredPortsNote(node string) fsm.CodedNote {
	return fsm.CodedNote{
		Code: "ports-deferred", Subjects: []fsm.Cause{{Node: node}},
		Message: node + " leaves ports 80 and 443 to Docker, until you run 'orchctl apply --take-over' there " +
			"(docs/install.md#a-server-that-runs-docker-compose)",
	}
}

var errPortDeferred = errors.New("the node leaves it to Docker until 'orchctl apply --take-over'")

// isDeferred reports whether a port must stay free. A listener on any address would keep Docker from publishing it.
func (c Config) isDeferred(port int) bool {
	return c.Deferral.Active() && slices.ContainsFunc([]string{c.ProxyAddr, c.TLSAddr}, func(addr string) bool {
		_, own, _ := net.SplitHostPort(addr) // the TLS address may be "off"
		return own == strconv.Itoa(port)
	})
}
