package docker

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/network"
)

// optionMasquerade is false on the default bridge of an engine that runs with iptables=false.
const optionMasquerade = "com.docker.network.bridge.enable_ip_masquerade"

// NeedsFirewallRules reports whether the engine is known to depend on forwarding and on its firewall rules in this
// process's network namespace. It is false while the engine does not respond.
func (d *Engine) NeedsFirewallRules(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	socket, isLocal := strings.CutPrefix(d.api().DaemonHost(), "unix://")
	if !isLocal || listensInOtherNamespace(ctx, socket) || d.connect(ctx) != nil {
		return false
	}
	bridge, err := d.api().NetworkInspect(ctx, network.NetworkBridge, network.InspectOptions{})
	if err != nil || bridge.Options[optionMasquerade] != "true" || !hasInterface(toNetwork(bridge)) {
		return false
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	return !d.rootless
}

// UsesNftables reports whether the engine had its nftables backend when it last responded.
func (d *Engine) UsesNftables() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.nftablesBackend
}

// hasInterface reports whether a network's bridge is in this process's network namespace.
func hasInterface(n Network) bool {
	link, err := net.InterfaceByName(n.Bridge)
	if err != nil {
		return false
	}
	addrs, _ := link.Addrs() // none if it has just been removed
	return slices.ContainsFunc(addrs, func(a net.Addr) bool {
		p, err := netip.ParsePrefix(a.String())
		return err == nil && n.Subnet.Contains(p.Addr())
	})
}
