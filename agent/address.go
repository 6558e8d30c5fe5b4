package agent

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"time"

	"orch/agent/cluster/datadir"
	"orch/agent/host/systemd"
	"orch/agent/lib/backoff"
	"orch/agent/network"
	"orch/agent/network/dns"
	"orch/agent/runner/engine/docker"
	"orch/proxy"
)

// addrAuto makes a node detect its own address.
const addrAuto = "auto"

// addrPollInterval is how often a member that waits for its address looks for it.
const addrPollInterval = 250 * time.Millisecond

// errStoppedWaiting means that the node was asked to stop before it had an address.
var errStoppedWaiting = errors.New("stopped while waiting for an address")

// detectAddr returns the address for addrAuto, or "". A member keeps its IP version, because the other nodes and
// their firewalls know only that one, and because either version may come up first at boot.
func (c Config) detectAddr() string {
	if registered := c.registeredIP(); registered != nil {
		return network.DefaultRouteAddrLike(registered)
	}
	return network.DefaultRouteAddr()
}

// registeredIP returns the address at which the node last ran as a member, or nil. It takes no lock, which another
// orchd has during a handover.
func (c Config) registeredIP() net.IP {
	if c.APIAddr != "" { // the identity has the API's address, which then says nothing about Addr
		return nil
	}

	dir := datadir.Dir{Path: c.DataDir}
	identity, _, _ := dir.ReadIdentity("") // Run reports an unusable directory

	registered := identity.RegisteredAddr
	for _, peer := range identity.Peers {
		if registered == "" && peer.ID == identity.NodeID { // it has just joined, or has run an older release
			registered = peer.APIAddr
		}
	}

	host, _, _ := net.SplitHostPort(registered)
	return net.ParseIP(host)
}

// waitForAddr calls complete until a member with addrAuto has an address. It returns any other Config unchanged.
//
// Under systemd it fails after readyTimeout, so that neither the boot nor 'systemctl start' hangs. systemd then
// starts the next attempt.
func (c Config) waitForAddr(ctx context.Context, complete func(Config) Config) (Config, error) {
	registered := c.registeredIP()
	if c.Addr != addrAuto || registered == nil {
		return c, nil
	}

	missing := missingAddrError(registered)
	if c.TakeOver { // the running orchd goes on serving
		return c, missing
	}

	c.Logger.Warn("waiting for an address", "node", c.NodeID, "reason", missing)
	systemd.Status("waiting for an address: " + missing.Error())

	deadline := time.Now().Add(readyTimeout)
	for backoff.Sleep(ctx, addrPollInterval) {
		if completed := complete(c); completed.Addr != addrAuto {
			return completed, nil
		}
		if systemd.Supervised() && time.Now().After(deadline) {
			return c, missing
		}
	}

	return c, errStoppedWaiting
}

func missingAddrError(registered net.IP) error {
	version := "IPv6"
	if registered.To4() != nil {
		version = "IPv4"
	}

	return fmt.Errorf("this machine has no %s address with a default route, and the cluster knows this node at %s: "+
		"--addr auto never changes a member's IP version; to use another address, restart orchd with --addr IP "+
		"(the package reads its flags from /etc/default/orchd)", version, registered)
}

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
	d, _ := eng.(*docker.Engine)
	pools, _ := network.ParseSubnetPools(c.ProjectSubnets) // checked by Validate
	return network.Config{
		NodeID: c.NodeID, Addr: c.Addr, DataDir: c.DataDir, ProxyAddr: c.ProxyAddr, TLSAddr: c.Requests.TLSAddr,
		APIAddr: c.APIAddr, RaftAddr: c.RaftAddr, GossipAddr: c.GossipAddr, MetricsAddr: c.MetricsAddr,
		Engine: d, SubnetPools: pools, HasTLSFiles: c.Requests.TLSCert != "", FirewallOff: c.Firewall == firewallOff,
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
