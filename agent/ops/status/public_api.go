package status

import (
	"context"
	"net"
	"net/netip"
	"slices"

	"orch/agent/api"
	"orch/fsm"
)

// publicAPIAddrs returns the addresses at which this node serves the API on its HTTPS port.
func (sr *Reporter) publicAPIAddrs() (addrs []netip.AddrPort) {
	bound := sr.Proxy.TLSAddr()
	if !bound.IsValid() || !sr.Views.View().PublicAPI.Enabled {
		return nil
	}

	hosts := append(slices.Clone(sr.PublicAddrs), bound.Addr().String())
	if bound.Addr().IsUnspecified() && !slices.ContainsFunc(sr.PublicAddrs, isPublicIP) {
		interfaces, _ := net.InterfaceAddrs() // without them, 'api public' asks for --host
		for _, a := range interfaces {
			if n, ok := a.(*net.IPNet); ok && isPublicIP(n.IP.String()) {
				hosts = append(hosts, n.IP.String())
			}
		}
	}

	for _, host := range hosts {
		if ip, err := netip.ParseAddr(host); err == nil && !ip.IsUnspecified() {
			addrs = append(addrs, netip.AddrPortFrom(ip.Unmap(), bound.Port()))
		}
	}

	return addrs
}

func isPublicIP(text string) bool {
	ip, _ := netip.ParseAddr(text)
	return ip.IsGlobalUnicast() && !ip.IsPrivate() && !sharedAddressSpace.Contains(ip)
}

// PublicAPI implements server.PublicAPIReporter.
func (sr *Reporter) PublicAPI(ctx context.Context) api.PublicAPIStatus {
	v := sr.Views.View()
	return publicAPIStatus(v, sr.Peers.Reports(ctx, v))
}

func publicAPIStatus(v *fsm.State, reports map[string]api.Report) api.PublicAPIStatus {
	s := api.PublicAPIStatus{PublicAPI: v.PublicAPI}
	var public, private []string
	for _, n := range v.Nodes {
		served := reports[n.ID].PublicAPI
		switch {
		case n.Status == fsm.NodeLeft:
		case len(served) == 0 && n.Status == fsm.NodeDead:
			s.Down = append(s.Down, n.ID)
		case len(served) == 0:
			s.Waiting = append(s.Waiting, n.ID)
		default:
			for _, addr := range slices.Concat(served, addrsInDNS(v, n.ID, served[0].Port())) {
				if isPublicIP(addr.Addr().String()) {
					public = append(public, addr.String())
				} else {
					private = append(private, addr.String())
				}
			}
		}
	}

	if s.Addrs = v.PublicAPI.Hosts; len(s.Addrs) == 0 {
		if s.Private = len(public) == 0 && len(private) > 0; s.Private {
			public = private
		}
		s.Addrs = slices.Compact(slices.Sorted(slices.Values(public)))
	}

	return s
}

// addrsInDNS returns the addresses that 'orchctl dns' knows for a node, such as those behind NAT.
func addrsInDNS(v *fsm.State, node string, port uint16) (addrs []netip.AddrPort) {
	add := func(addr, owner string) {
		if ip, err := netip.ParseAddr(addr); err == nil && owner == node {
			addrs = append(addrs, netip.AddrPortFrom(ip, port))
		}
	}
	for addr, owner := range v.DNS.Owners {
		add(addr, owner)
	}
	for _, r := range v.DNS.Records {
		add(r.Addr, r.Node)
	}
	return addrs
}
