// Package network decides who reaches this node's containers, and under which names: service
// discovery, the isolation of projects, published ports, the firewall, the WireGuard tunnel and DNS failover.
package network

import (
	"context"
	"log/slog"
	"net/netip"

	"orch/agent/cluster"
	"orch/agent/host/handover"
	"orch/agent/network/discovery"
	"orch/agent/network/firewall"
	"orch/agent/network/wireguard"
	"orch/agent/runner/engine/docker"
	"orch/fsm"
	"orch/proxy"
)

// Config holds the orchd flags that concern the network.
type Config struct {
	NodeID, Addr, DataDir                                          string
	ProxyAddr, TLSAddr, APIAddr, RaftAddr, GossipAddr, MetricsAddr string

	Engine        *docker.Engine // nil with the process engine
	SubnetPools   []netip.Prefix // for the networks of projects; nil selects the default
	HasTLSFiles   bool           // --tls-cert is set
	Deferral      *PortDeferral
	Predecessor   *handover.Predecessor // may be nil
	FirewallOff   bool
	AllowMetadata bool
	Logger        *slog.Logger
}

// Network is how the containers of this node are reached, and how they reach others.
type Network struct {
	Discovery *discovery.Discovery // nil with the process engine
	Firewall  *firewallSync
	Redirect  *portRedirect // makes undeclared ports reachable
	Clients   *clientAddresses
	Tunnel    *wireguard.Tunnel

	cfg    Config
	member *cluster.Member
	views  *cluster.Views
	proxy  *proxy.Proxy

	projects *projectNetworks
	calls    *callGuard

	dockerRules firewall.DockerRules
}

// Open reserves the service addresses. The caller must call SetProxy before it runs any part,
// and close Discovery at the end.
func Open(cfg Config, m *cluster.Member) *Network {
	n := &Network{cfg: cfg, member: m, views: m.Views}
	n.projects, n.calls = openProjectNetworks(n), &callGuard{Network: n, log: newCallLog()}
	n.Discovery, n.Tunnel = openDiscovery(n), newTunnel(n)
	n.Clients = newClientAddresses(n)
	n.Firewall = &firewallSync{
		cfg: cfg, identity: m.Identity, views: m.Views, discoveryBlock: n.Discovery.Block(), publishedPorts: n.openPublishedPorts, log: cfg.Logger,
		foreign: openForeignPorts(n),
	}
	return n
}

// SetProxy sets the proxy that serves the service addresses and the published ports.
func (n *Network) SetProxy(p *proxy.Proxy) {
	n.proxy = p
	n.Redirect = newPortRedirect(n)
}

// ForgetRemoved drops the calls and the resolv.conf of the services that have been removed.
func (n *Network) ForgetRemoved() {
	n.calls.index.Store(nil) // the next call builds it again
	n.calls.log.forgetRemoved(n.views.View())
	n.projects.removeUnusedResolvConfs()
}

func newTunnel(n *Network) *wireguard.Tunnel {
	bind, _ := netip.ParseAddr(n.cfg.Addr) // checked by Validate
	return wireguard.New(wireguard.Config{
		Node: n.cfg.NodeID, BindAddr: bind.Unmap(), Dir: n.cfg.DataDir, View: n.views.View, Logger: n.cfg.Logger,
		Propose: func(ctx context.Context, c fsm.Command) error {
			_, err := n.member.Proposer.Propose(ctx, c)
			return err
		},
	})
}

// RunTunnel keeps the WireGuard tunnel in step with the state.
func (n *Network) RunTunnel(ctx context.Context) error {
	changed, unsubscribe := n.views.Subscribe()
	defer unsubscribe()
	return n.Tunnel.Run(ctx, changed)
}
