package network

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"syscall"

	"orch/agent/api"
	"orch/agent/network/discovery"
	"orch/fsm"
	"orch/fsm/appspec"
)

// publishedPorts asks the proxy about its TLS port, which stays open after the last certificate is
// removed. With --listen-all, the kernel would let a published port share it.
func (n *Network) publishedPorts() []discovery.PublishedPort {
	return publishedPorts(n.views.View(), n.cfg, n.proxy.ServesTLS())
}

// publishedPorts returns the ports on which this node listens for services. It omits one that a
// container still has, until the leader has moved that container to another port.
func publishedPorts(v *fsm.State, c Config, servesTLS bool) (out []discovery.PublishedPort) {
	proxyHost, _, _ := net.SplitHostPort(c.ProxyAddr) // checked by Validate
	for _, s := range v.Services {
		for _, p := range v.PublishedPorts(s) {
			if heldByContainer(v, c.NodeID, p) {
				continue
			}

			port := discovery.PublishedPort{Service: s.Name, Host: p.Address, Port: p.Public, Container: p.Container}
			if p.Container == s.Spec.ContainerPort {
				port.Container = 0
			}

			port.Blocked = c.checkNotOwnPort(cmp.Or(p.Address, proxyHost), p.Public, servesTLS || len(v.Certificates) > 0 || v.PublicAPI.Enabled)
			if c.isDeferred(p.Public) {
				port.Blocked = errPortDeferred
			}
			out = append(out, port)
		}
	}

	return out
}

// withoutUnstarted omits the plain TCP ports of services whose first container has yet to start. A
// listener would complete every handshake, and scripts take that to mean that the service is up.
func withoutUnstarted(v *fsm.State, ports []discovery.PublishedPort) []discovery.PublishedPort {
	return slices.DeleteFunc(ports, func(p discovery.PublishedPort) bool {
		sv, _ := v.Service(p.Service)
		started := slices.ContainsFunc(sv.Revisions, func(r fsm.Revision) bool { return r.Outcome == fsm.Good }) ||
			slices.ContainsFunc(v.Rows(sv.Name), func(c fsm.Container) bool { return c.Proven || c.Observed == fsm.Running })
		return !started && p.Blocked == nil && (p.Container != 0 || sv.Spec.Protocol == appspec.TCP)
	})
}

// heldByContainer reports whether a container of this host has the port. The nodes of one host share
// its loopback address.
func heldByContainer(v *fsm.State, self string, p appspec.PublishedPort) bool {
	for i := range v.Containers {
		if c := &v.Containers[i]; c.Port == p.Public {
			n, _ := v.Node(c.Node)
			sharesAddress := p.Address != "" && p.Address == n.Addr
			return c.Node == self || sharesAddress
		}
	}
	return false
}

// checkNotOwnPort returns an error if orchd needs an address for itself. Some of its listeners open
// later than the published ports, and would then fail.
func (c Config) checkNotOwnPort(host string, port int, needsTLS bool) error {
	own := []struct{ flag, addr string }{
		{"proxy-addr", c.ProxyAddr}, {"api-addr", c.APIAddr}, {"raft-addr", c.RaftAddr}, {"gossip-addr", c.GossipAddr},
		{"metrics-addr", c.MetricsAddr}, {"tls-addr", c.TLSAddr},
	}
	for _, o := range own {
		ownHost, ownPort, _ := net.SplitHostPort(o.addr) // the TLS address may be "off"
		if o.flag == "tls-addr" && !needsTLS && !c.HasTLSFiles {
			continue
		}
		if ownPort == strconv.Itoa(port) && hostsOverlap(host, ownHost) {
			return fmt.Errorf("orchd listens there itself (--%s %s)", o.flag, o.addr)
		}
	}
	return nil
}

func hostsOverlap(a, b string) bool {
	x, y := net.ParseIP(a), net.ParseIP(b)
	return isWildcard(x) || isWildcard(y) || x.Equal(y)
}

// isWildcard reports whether a listener's IP address, which may be absent, stands for all addresses.
func isWildcard(ip net.IP) bool { return ip == nil || ip.IsUnspecified() }

// openPublishedPorts returns the published ports that the firewall must not block.
func (n *Network) openPublishedPorts() []uint16 {
	if n.Discovery == nil {
		return nil
	}
	return externalPorts(n.publishedPorts(), n.Discovery.PortFaults())
}

// externalPorts omits the loopback ports, and those that another process has, which may belong to a
// container. It does not wait for a port to be open, so that a handover leaves the rules unchanged.
func externalPorts(published []discovery.PublishedPort, faults []discovery.PortFault) (ports []uint16) {
	for _, p := range published {
		if p.Host == "" && !slices.ContainsFunc(faults, func(f discovery.PortFault) bool { return f.Port == p.Port }) {
			ports = append(ports, uint16(p.Port))
		}
	}
	return ports
}

// ImpairedPublishedPorts reports the published ports that this node cannot open.
func ImpairedPublishedPorts(d *discovery.Discovery) (out []api.Impairment) {
	for _, f := range d.PortFaults() {
		advice := "publish another port"
		if errors.Is(f.Err, syscall.EADDRINUSE) {
			advice = fmt.Sprintf("stop the process that has the port ('ss -ltnp sport :%d' shows it), or publish another port", f.Port)
		}
		out = append(out, api.Impairment{
			What: fmt.Sprintf("port %d", f.Port), Since: f.Since,
			Reason:  fmt.Sprintf("port %d of %s cannot be opened: %v", f.Port, f.Service, f.Err),
			Meaning: fmt.Sprintf("%s is not served at this port of that node; %s", f.Service, advice),
		})
	}
	return out
}
