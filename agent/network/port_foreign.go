package network

import (
	"context"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"orch/agent/cluster/datadir"
	"orch/agent/lib/backoff"
	"orch/agent/runner"
	"orch/agent/runner/engine"
	"orch/fsm"
)

// foreignPortsInterval is the time between listings if the engine reports no event.
const foreignPortsInterval = 30 * time.Second

// foreignPorts tracks the host ports of the containers that orch does not manage, such as those of Compose.
type foreignPorts struct {
	*Network
	addr  netip.Addr
	ports atomic.Pointer[[]uint16]
}

// openForeignPorts returns nil if the firewall makes no exception for foreign ports.
func openForeignPorts(n *Network) *foreignPorts {
	addr, _ := netip.ParseAddr(n.cfg.Addr) // checked by Validate
	if n.cfg.Engine == nil || addr.IsLoopback() {
		return nil
	}
	marker := filepath.Join(n.cfg.DataDir, datadir.ForeignPortsFile)
	if _, err := os.Stat(marker); err != nil || n.cfg.FirewallOff {
		return nil
	}
	fp := &foreignPorts{Network: n, addr: addr.Unmap()}
	fp.ports.Store(new([]uint16))
	return fp
}

func (fp *foreignPorts) list() []uint16 { return *fp.ports.Load() }

// refresh keeps the last result while the engine does not respond.
func (fp *foreignPorts) refresh(ctx context.Context) {
	ports, err := fp.cfg.Engine.ForeignPorts(ctx, fp.addr, runner.LabelCluster)
	if err != nil {
		fp.cfg.Logger.Debug("failed to list the ports of other containers", "reason", err)
		return
	}
	if !slices.Equal(ports, fp.list()) {
		fp.ports.Store(&ports)
		fp.views.Store.Poke() // wakes the firewall
	}
}

// watch refreshes the ports until events is closed.
func (fp *foreignPorts) watch(ctx context.Context, events <-chan engine.Event) {
	tick := time.NewTicker(foreignPortsInterval)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			fp.refresh(ctx)
		case e, open := <-events:
			if !open {
				return
			}
			if e.Labels[runner.LabelCluster] == "" {
				fp.refresh(ctx)
			}
		}
	}
}

// isAssigned reports whether one of this node's containers has a host port, or may be starting on it.
func (f *firewallSync) isAssigned(port uint16) bool {
	return slices.ContainsFunc(f.views.View().Containers, func(c fsm.Container) bool {
		return c.Node == f.cfg.NodeID && c.Port == int(port) && c.Observed != fsm.Stopped
	})
}

// checkNotForeign refuses a host port that the firewall leaves open, even if its container has just stopped.
// The leader then chooses another.
func (f *firewallSync) checkNotForeign(ctx context.Context, port int) error {
	if f == nil || f.foreign == nil {
		return nil
	}
	for f.rules.Load() == nil {
		if !backoff.Sleep(ctx, isolationPollInterval) {
			return fmt.Errorf("wait for the firewall: %w", ctx.Err())
		}
	}
	foreign, err := f.rules.Load().IsForeignPort(ctx, uint16(port))
	if foreign {
		return fmt.Errorf("%w: another container publishes %d", engine.ErrPortTaken, port)
	}
	return err
}
