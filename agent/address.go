package agent

import (
	"context"
	"net"
	"net/netip"

	"orch/agent/dns"
	"orch/agent/engine"
	"orch/agent/internal/network"
	"orch/agent/systemd"
	"orch/proxy"
)

// addrAuto makes a node detect its own address.
const addrAuto = "auto"

// watchAddress stops a node whose detected address was replaced, as by DHCP, so that systemd restarts it
// on the new one. Without systemd's supervision, nothing might start it again.
func (n *Node) watchAddress(ctx context.Context) error {
	if !n.cfg.addrIsDetected || systemd.WatchdogTimeout() == 0 {
		return nil
	}
	return network.WatchAddress(ctx, n.cfg.Addr)
}

func (c Config) validateAdvertiseAddr(report func(flag, value, want string)) {
	ip := net.ParseIP(c.AdvertiseAddr)
	if c.AdvertiseAddr != "" && (!ip.IsGlobalUnicast() || (ip.To4() == nil) != (net.ParseIP(c.Addr).To4() == nil)) {
		report("advertise-addr", c.AdvertiseAddr, "expected the IP address that NAT maps to --addr, of the same IP version")
	}
}

// validateDNSFailover checks the flags for DNS failover.
func (c Config) validateDNSFailover(report func(flag, value, want string)) {
	for _, a := range c.PublicAddrs {
		if ip, err := netip.ParseAddr(a); err != nil || ip.IsUnspecified() {
			report("public-addr", a, "expected an IP address at which clients reach this node")
		}
	}

	given := c.DNSName != "" || c.DNSServer != "" || c.DNSKey != ""
	for _, f := range []struct{ flag, value, want string }{
		{"dns-name", c.DNSName, "expected the cluster's public name, for example acts.example.com"},
		{"dns-server", c.DNSServer, "expected the DNS server that accepts updates for --dns-name, as IP or IP:PORT"},
		{"dns-key", c.DNSKey, "expected the file with the key that signs the updates"},
	} {
		if given && f.value == "" {
			report(f.flag, f.value, f.want)
		}
	}

	if c.DNSName != "" {
		if _, err := dns.New(c.DNSName, c.DNSServer, c.DNSKey); err != nil {
			report("dns-name", c.DNSName, "expected a name like acts.example.com")
		}
	}
}

// clientAddrs returns the addresses at which clients reach this node.
func (c Config) clientAddrs() []string {
	if len(c.PublicAddrs) > 0 {
		return c.PublicAddrs
	}
	if c.AdvertiseAddr != "" {
		return []string{c.AdvertiseAddr}
	}
	return []string{c.Addr}
}

func (c Config) networkConfig(eng containerEngine) network.Config {
	docker, _ := eng.(*engine.Docker)
	pools, _ := network.ParseSubnetPools(c.ProjectSubnets) // checked by Validate
	return network.Config{
		NodeID: c.NodeID, Addr: c.Addr, DataDir: c.DataDir, ProxyAddr: c.ProxyAddr, TLSAddr: c.Requests.TLSAddr,
		APIAddr: c.APIAddr, RaftAddr: c.RaftAddr, GossipAddr: c.GossipAddr, MetricsAddr: c.MetricsAddr,
		Engine: docker, SubnetPools: pools, HasTLSFiles: c.Requests.TLSCert != "", FirewallOff: c.Firewall == firewallOff,
		AllowMetadata: c.AllowMetadata, Logger: c.Logger.With("node", c.NodeID),
	}
}

// listenAddrs returns the addresses that the proxy listens on.
func (c Config) listenAddrs() []string {
	return []string{c.listenAddr(c.ProxyAddr), c.listenAddr(c.Requests.TLSAddr)}
}

// wantedSockets returns the addresses whose sockets systemd may keep from an earlier run.
func (c Config) wantedSockets(deferral *network.PortDeferral) []string {
	if deferral.Active() {
		return nil
	}
	return c.listenAddrs()
}

// listenAddr applies --listen-all to the value of --proxy-addr or --tls-addr.
func (c Config) listenAddr(addr string) string {
	if _, port, err := net.SplitHostPort(addr); err == nil && c.ListenAll {
		return ":" + port
	}
	return addr
}

// listenPublic opens the port of --proxy-addr or --tls-addr, or uses the socket inherited from systemd.
func (c Config) listenPublic(addr string) (net.Listener, error) {
	if c.ListenAll {
		return network.ListenOnAll(c.Sockets, c.specificAddr(addr))
	}
	if l, err := c.Sockets.Listen(addr); l != nil || err != nil {
		return proxy.InheritedListener{Listener: l}, err
	}
	return proxy.Listen(context.Background(), addr)
}
