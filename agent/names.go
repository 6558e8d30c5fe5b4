package agent

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"strconv"

	"orch/agent/api"
	"orch/agent/dns"
	"orch/agent/inside"
	"orch/fsm"
	"orch/proxy"
)

// openDiscovery makes services known by name to the containers of this machine. Processes have none
// of that: they share the machine's resolvers.
func openDiscovery(n *Node) *inside.Names {
	if n.cfg.Engine != "docker" {
		return nil
	}
	host, _, _ := net.SplitHostPort(n.cfg.ProxyAddr) // Validate has looked
	var names *inside.Names
	names = inside.Open(inside.Config{
		Folder: n.cfg.DataDir, Public: host, Covered: n.cfg.wildcardProxyPort(), Logger: n.log,
		Services: func() []inside.Service { return discoveryServices(n.Views.view()) },
		Changed:  n.Views.Subscribe,
		Serve: func(ctx context.Context, l net.Listener, service string) error {
			if service == "" {
				return n.proxy.Also(ctx, l)
			}
			return n.proxy.Also(ctx, proxy.Door{Listener: l, Service: service})
		},
		Answer: func(ctx context.Context, packets net.PacketConn, stream net.Listener) error {
			server := packets.LocalAddr().(*net.UDPAddr).AddrPort().Addr().Unmap()
			find := func(name string) (netip.Addr, bool) { return names.FindAt(server, name) }
			s := dns.Server{Zone: inside.Zone, Find: find, May: names.May, Conf: dns.Machine(names.First())}
			return s.Serve(ctx, packets, stream)
		},
	})
	return names
}

// wildcardProxyPort is the port of requests where that is open on every address of the machine; else 0.
func (c Config) wildcardProxyPort() int {
	host, port, err := net.SplitHostPort(c.ProxyAddr)
	if a, aerr := netip.ParseAddr(host); err != nil || host != "" && (aerr != nil || !a.IsUnspecified()) {
		return 0
	}
	number, _ := strconv.Atoi(port) // Validate has looked
	return number
}

// discoveryServices are the services and where each is found: at the port of its containers, and where it
// speaks HTTP at port 80 too.
func discoveryServices(v *fsm.State) []inside.Service {
	out := make([]inside.Service, 0, len(v.Services))
	for _, s := range v.Services {
		x := inside.Service{Name: s.Name, Number: s.Inside, Ports: []int{s.Spec.ContainerPort}}
		if s.Spec.Protocol != fsm.TCP && s.Spec.ContainerPort != 80 {
			x.Ports = append(x.Ports, 80)
		}
		if v.PortOwner(s.Spec.PublicPort) == s.Name {
			x.Public = s.Spec.PublicPort
		}
		for _, r := range s.Revisions { // containers of an older revision may still need their DNS server
			if len(r.Spec.Separated.Services) > 0 {
				x.Separated = r.Spec.Separated.Services
			}
		}
		out = append(out, x)
	}
	return out
}

// containerDNS is how a container of this node finds names: by DNS servers, with ends that it may leave
// out, and by hosts; nothing where there are none of ours.
func (n *Node) containerDNS(spec fsm.Spec) (servers, search, hosts []string) {
	if !n.discovery.Block().IsValid() {
		return nil, nil, nil
	}
	servers, search = dns.Machine(n.discovery.Resolver(spec.Name, spec.Separated.Services)).For(inside.Zone)
	return servers, search, n.discovery.HostsFor(spec.Separated.Services)
}

// containerProxyAddr is where containers of this machine reach its proxy. A public address on loopback is
// none of theirs.
func (n *Node) containerProxyAddr() string {
	own := n.cfg.localProxyAddr()
	if a, err := netip.ParseAddrPort(own); err == nil && a.Addr().IsLoopback() && n.discovery.Entry() != "" {
		return n.discovery.Entry()
	}
	return own
}

// impairedDiscovery is what status shows while a service can not be found that has no other way to it.
func impairedDiscovery(names *inside.Names, v *fsm.State) []api.Impairment {
	reason, since := names.State()
	if reason == "" || !slices.ContainsFunc(v.Services, func(s fsm.Service) bool { return !s.Spec.Public() }) {
		return nil
	}
	return []api.Impairment{{What: "names", Reason: reason, Since: since,
		Meaning: "a service that is private or speaks TCP is not reached through this node; the routes of others are served"}}
}

// runDiscovery answers for names and serves their doors. Another orchd of this node does so too before
// this one ends, at the same addresses.
func (n *Node) runDiscovery(ctx context.Context) error {
	if n.discovery == nil {
		return nil
	}
	return n.successor.RunUntilReplaced(ctx, func(on context.Context) error { return n.discovery.Run(on, ctx) })
}
