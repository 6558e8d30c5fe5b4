package network

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"strconv"

	"orch/agent/api"
	"orch/agent/network/discovery"
	"orch/agent/network/dns"
	"orch/fsm"
	"orch/fsm/appspec"
	"orch/proxy"
)

// openDiscovery sets up service discovery for the containers on this machine. It returns nil for
// the process engine, whose processes use the machine's resolver.
func openDiscovery(n *Network) *discovery.Discovery {
	if n.cfg.Engine == nil {
		return nil
	}

	host, _, _ := net.SplitHostPort(n.cfg.ProxyAddr) // checked by Validate
	var d *discovery.Discovery
	d = discovery.Open(discovery.Config{
		Dir: n.cfg.DataDir, Public: host, WildcardPort: n.cfg.wildcardProxyPort(), Logger: n.cfg.Logger,
		Services: func() []discovery.Service { return discoveryServices(n.views.View()) },
		Changed:  n.views.Subscribe,
		Serve: func(ctx context.Context, l net.Listener, service string) error {
			if service == "" {
				return n.proxy.AddListener(ctx, l)
			}
			return n.proxy.AddListener(ctx, proxy.ServiceListener{Listener: l, Service: service})
		},
		ServeDNS: func(ctx context.Context, packets net.PacketConn, stream net.Listener) error {
			server := packets.LocalAddr().(*net.UDPAddr).AddrPort().Addr().Unmap()
			find := func(client netip.Addr, name string) (netip.Addr, bool) {
				return n.resolve(server, client, name)
			}
			s := dns.Server{Zone: discovery.Zone, FindFor: find, Allows: d.Allows, Conf: dns.HostResolvConf(d.DNSAddress())}
			s.LocalOnly = n.IsClosed
			return s.Serve(ctx, packets, stream)
		},

		Published: func() []discovery.PublishedPort { return withoutUnstarted(n.views.View(), n.publishedPorts()) },
		ServePort: func(ctx context.Context, l net.Listener, service string, port int) error {
			return n.proxy.AddListener(ctx, proxy.PortListener{Listener: l, Service: service, Port: port})
		},
		PortFaultsChanged: func() { n.views.Store.Poke() }, // wakes the firewall
		ServeRedirected: func(ctx context.Context, l net.Listener) error {
			return n.proxy.AddListener(ctx, proxy.RedirectListener{Listener: l})
		},
		IsDeferred:       n.cfg.isDeferred,
		Redirects:        func() bool { return n.Redirect.works() },
		OnProjectNetwork: func(a netip.Addr) bool { _, ok := n.projects.bridgeAt(a); return ok },
	})
	return d
}

// wildcardProxyPort returns the proxy's port if it listens on all addresses, and 0 otherwise.
func (c Config) wildcardProxyPort() int {
	host, port, err := net.SplitHostPort(c.ProxyAddr)
	if err != nil {
		return 0
	}
	if host != "" {
		if a, err := netip.ParseAddr(host); err != nil || !a.IsUnspecified() {
			return 0
		}
	}
	number, _ := strconv.Atoi(port) // checked by Validate
	return number
}

// discoveryServices lists the services with their ports: the container port and, for HTTP services,
// port 80.
func discoveryServices(v *fsm.State) []discovery.Service {
	out := make([]discovery.Service, 0, len(v.Services))
	for _, s := range v.Services {
		x := discovery.Service{Name: s.Name, Number: s.AddressNumber, Ports: []int{s.Spec.ContainerPort}, Replicas: s.ReplicaAddresses}
		if s.Spec.Protocol != appspec.TCP && s.Spec.ContainerPort != 80 {
			x.Ports = append(x.Ports, 80)
		}
		for _, r := range s.Revisions { // containers of an older revision may still need their DNS server
			if len(r.Spec.Separated.Services) > 0 {
				x.Separated = r.Spec.Separated.Services
			}
		}
		x.OwnResolver = hasOwnResolver(v, s)
		out = append(out, x)
	}
	return out
}

// ImpairedDiscovery returns an impairment if service discovery is down and a service depends on it.
func ImpairedDiscovery(d *discovery.Discovery, v *fsm.State) []api.Impairment {
	reason, since := d.State()
	if reason == "" || !slices.ContainsFunc(v.Services, func(s fsm.Service) bool { return !s.Spec.Public() }) {
		return nil
	}
	return []api.Impairment{{What: "names", Reason: reason, Since: since,
		Meaning: "private and TCP services cannot be reached through this node; the routes of other services are served"}}
}
