package network

import (
	"context"
	"errors"
	"fmt"
	"net/netip"

	"orch/agent/network/firewall"
	"orch/agent/runner/engine"
	"orch/agent/runner/engine/docker"
)

// A rehearsal has closed networks, and so has a service whose networks are all internal. What its containers may reach
// follows from that network, which this node keeps on disk, and not from the state, which may be out of date.

// IsClosed reports whether an address is on a closed network.
func (n *Network) IsClosed(addr netip.Addr) bool {
	if !n.projects.known.Load().hasClosed {
		return false
	}
	bridge, _ := n.projects.bridgeAt(addr)
	return firewall.IsClosedBridge(bridge.Bridge)
}

// CheckClosable returns why this node cannot close a network, or nil.
func (n *Network) CheckClosable() error {
	reason := n.withoutRules()
	if reason == "" && !n.Redirect.works() {
		reason = "cannot set its firewall rules: " + n.Redirect.rules.State().Reason
	}
	if reason != "" {
		return fmt.Errorf("the network of a rehearsal cannot be closed, because node %s %s", n.cfg.NodeID, reason)
	}
	return nil
}

// closeNetwork must succeed before a container starts on the network of a rehearsal.
func (n *Network) closeNetwork(ctx context.Context, network docker.Network, container *engine.Spec) error {
	// The rules cover only the bridges of the node's current block, which may differ after a reboot.
	if network.Bridge != firewall.ClosedBridge(n.Discovery.Block(), network.Subnet) || len(container.DNS) == 0 {
		return errors.New("the network of the rehearsal is not a closed one: run the rehearsal again")
	}
	container.DNS = container.DNS[:1] // the others are the host's
	if err := n.Redirect.rules.CloseNetworks(ctx); err != nil {
		return fmt.Errorf("close the network of the rehearsal: %w", err)
	}
	return nil
}

// closeInternalNetwork is closeNetwork for a service whose networks are all internal. A failure does not stop the
// container: the rules are set again within seconds, and without masquerading it gets no reply from the internet.
func (n *Network) closeInternalNetwork(ctx context.Context, container *engine.Spec) {
	container.DNS = container.DNS[:min(1, len(container.DNS))] // the others are the host's
	if err := n.Redirect.rules.CloseNetworks(ctx); err != nil {
		n.cfg.Logger.Warn("failed to set the firewall rules of an internal network", "reason", err)
	}
}
