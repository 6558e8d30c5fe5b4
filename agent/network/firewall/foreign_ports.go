package firewall

import (
	"context"
	"fmt"
	"slices"
)

// A foreign port is one in the range that a container publishes which orch does not manage. The rules
// cannot tell who listens on a port, so none of our containers may start on one that they leave open.

// IsForeignPort reports whether the rules leave a port open for Config.Foreign, or are about to. It waits for
// the first check, because an earlier process may have left other ports open. It is safe for concurrent use.
func (f *Firewall) IsForeignPort(ctx context.Context, port uint16) (bool, error) {
	select {
	case <-ctx.Done():
		return false, fmt.Errorf("wait for the firewall rules of the container ports: %w", ctx.Err())
	case <-f.checked:
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Contains(f.foreign, port), nil
}

// reserveForeignPorts returns the ports to leave open, and records them before any rule does so.
func (f *Firewall) reserveForeignPorts() (ports []uint16) {
	if f.cfg.Foreign == nil {
		return nil
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, port := range f.cfg.Foreign() {
		if !slices.Contains(f.foreign, port) {
			if !f.cfg.Ports.contains(port) || f.cfg.IsAssigned(port) {
				continue
			}
			f.foreign = append(f.foreign, port)
			f.log.Info("leaving a port open for a container that orch does not manage", "port", port)
		}
		ports = append(ports, port)
	}
	return ports
}

// releaseForeignPorts forgets all ports but those that the rules in effect leave open.
func (f *Firewall) releaseForeignPorts(stillOpen []uint16) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.foreign = slices.Clone(stillOpen)
}
