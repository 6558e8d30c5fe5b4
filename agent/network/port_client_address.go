package network

import (
	"context"
	"crypto/sha256"
	"fmt"
	"net"
	"net/netip"
	"regexp"
	"slices"
	"sync"
	"time"

	"github.com/vishvananda/netlink"

	"orch/agent/api"
	"orch/agent/network/firewall"
	"orch/fsm"
)

// clientAddresses implements proxy.ClientAddresses.
type clientAddresses struct {
	network *Network
	dialer  *firewall.TransparentDialer // nil if this node sets no firewall rules

	mu     sync.Mutex
	host   hostAddresses
	readAt time.Time
}

func newClientAddresses(n *Network) *clientAddresses {
	c := &clientAddresses{network: n}
	if block := n.Discovery.Block(); block.IsValid() && !n.cfg.FirewallOff {
		c.dialer = firewall.NewTransparentDialer(firewall.TransparentConfig{
			ServiceRange: block, Logger: n.cfg.Logger,
			Wanted: func() bool { return len(c.servedServices()) > 0 },
			IsPeer: func(a netip.Addr) bool { return slices.Contains(c.hostAddresses().peers, a) },
		})
	}
	return c
}

// Run maintains the rules that DialFrom needs.
func (c *clientAddresses) Run(ctx context.Context) error {
	if c.dialer != nil && c.network.member.Identity.WaitJoined(ctx) {
		c.dialer.Run(ctx)
	}
	return nil
}

// IsLocal reports whether a peer is this host or one of its containers.
func (c *clientAddresses) IsLocal(peer netip.Addr) bool { return c.hostAddresses().isLocal(peer) }

// CanKeep reports whether this node has the rights for DialFrom.
func (c *clientAddresses) CanKeep() bool { return c.missingRights() == "" }

// DialFrom connects to a container of this node from the address that stands for a client.
func (c *clientAddresses) DialFrom(ctx context.Context, d net.Dialer, client netip.Addr, to string) (net.Conn, error) {
	return c.dialer.Dial(ctx, d, c.hostAddresses().sourceFor(client), to)
}

// missingRights says why this node cannot dial from a client's address, or returns "".
func (c *clientAddresses) missingRights() string {
	if reason := c.network.withoutRules(); reason != "" {
		return reason
	}
	if c.network.cfg.Engine.IsRootless() {
		return "runs rootless Docker"
	}
	return ""
}

// servedServices returns the services that keep their clients' addresses, if this node can have outside clients.
func (c *clientAddresses) servedServices() (out []fsm.Service) {
	host, _, _ := net.SplitHostPort(c.network.cfg.ProxyAddr) // checked by Validate
	if net.ParseIP(host).IsLoopback() && net.ParseIP(c.network.cfg.Addr).IsLoopback() {
		return nil
	}
	for _, sv := range c.network.views.View().Services {
		if sv.KeepsClientAddress() && len(fsm.OutsideTCPPorts(sv.Spec)) > 0 {
			out = append(out, sv)
		}
	}
	return out
}

// servicesWithoutRights returns those of servedServices that have a container on this node, if it lacks the rights.
func (c *clientAddresses) servicesWithoutRights() []fsm.Service {
	if c.CanKeep() {
		return nil
	}
	v := c.network.views.View()
	isHere := func(row fsm.Container) bool { return row.Node == c.network.cfg.NodeID }
	return slices.DeleteFunc(c.servedServices(), func(sv fsm.Service) bool {
		return !slices.ContainsFunc(v.Rows(sv.Name), isHere)
	})
}

// Notes says that containers see this node's address, which is no fault unless a service requires the client's.
func (c *clientAddresses) Notes() []string {
	isOptional := func(sv fsm.Service) bool { return !sv.RequiresClientAddress() }
	if !slices.ContainsFunc(c.servicesWithoutRights(), isOptional) {
		return nil
	}
	return []string{fmt.Sprintf("%s %s, so its containers see a private address for every client of a published "+
		"TCP port; client_address: false accepts that, and true refuses those clients", c.network.cfg.NodeID, c.missingRights())}
}

// Impairments reports that outside clients cannot reach this node's containers.
func (c *clientAddresses) Impairments() []api.Impairment {
	const what = "client addresses"
	if slices.ContainsFunc(c.servicesWithoutRights(), fsm.Service.RequiresClientAddress) {
		return []api.Impairment{{
			What: what, Reason: "a service has client_address: true, but the node " + c.missingRights(),
			Meaning: "its containers on that node get no outside clients on published TCP ports; " +
				"give orchd root and its firewall rules, or set client_address: false",
		}}
	}

	if c.dialer == nil || len(c.servedServices()) == 0 {
		return nil
	}
	s := c.dialer.State()
	if s.Reason == "" {
		return nil
	}
	return []api.Impairment{{
		What: what, Reason: "the rules that keep the addresses of TCP clients cannot be set: " + s.Reason, Since: s.Since,
		Meaning: "containers on that node get no outside clients on published TCP ports; " +
			"orchd needs iptables and the kernel modules xt_connmark and xt_mark, or set client_address: false",
	}}
}

// hostAddressesMaxAge is how long the list of this host's addresses is cached.
const hostAddressesMaxAge = time.Second

func (c *clientAddresses) hostAddresses() hostAddresses {
	c.mu.Lock()
	defer c.mu.Unlock()

	if time.Since(c.readAt) > hostAddressesMaxAge {
		c.readAt = time.Now()
		if addrs, err := netlink.AddrList(nil, netlink.FAMILY_ALL); err == nil { // otherwise the last list is better
			c.host = newHostAddresses(addrs)
		}
		c.host.peers = c.network.Firewall.peerAddrs()
	}
	return c.host
}

// hostAddresses tell the clients of this host apart.
type hostAddresses struct {
	bridges []netip.Prefix // the subnets of containers
	ownIPv6 []netip.Addr
	peers   []netip.Addr // the nodes
}

// containerBridge matches the names of Docker's default bridge, of our projects' bridges, and of Docker's others.
var containerBridge = regexp.MustCompile(`^(docker0(-.+)?|br-[0-9a-f]{12})$`)

func newHostAddresses(addrs []netlink.Addr) (h hostAddresses) {
	for _, a := range addrs {
		p, err := netip.ParsePrefix(a.IPNet.String())
		if err != nil {
			continue
		}
		if p.Addr().Is6() {
			h.ownIPv6 = append(h.ownIPv6, p.Addr())
		} else if containerBridge.MatchString(a.Label) {
			h.bridges = append(h.bridges, p.Masked())
		}
	}
	return h
}

// isLocal is false for the host's IPv4 addresses on other interfaces, which Docker also lets containers see.
func (h hostAddresses) isLocal(a netip.Addr) bool {
	if a.IsLoopback() || slices.Contains(h.ownIPv6, a) {
		return true
	}
	return slices.ContainsFunc(h.bridges, func(p netip.Prefix) bool { return p.Contains(a) })
}

// sourceFor returns the address from which an outside client reaches a container. That is its own, unless the
// container could not reply to it, or would take it for a neighbor.
func (h hostAddresses) sourceFor(client netip.Addr) netip.Addr {
	client = client.Unmap()
	if client.Is4() && client.IsGlobalUnicast() && !h.isLocal(client) {
		return client
	}
	return derivedAddress(client)
}

// ipv6ClientBits is the prefix that one subscriber has, who can choose any address within it.
const ipv6ClientBits = 64

// derivedAddress returns an address of 240.0.0.0/4, which is reserved and belongs to no network. Bans and logs of
// containers have these addresses, so every node and every release must derive the same.
func derivedAddress(client netip.Addr) netip.Addr {
	network, _ := client.Prefix(min(ipv6ClientBits, client.BitLen()))
	sum := sha256.Sum256(network.Addr().AsSlice())
	derived := netip.AddrFrom4([4]byte{0xf0 | sum[0], sum[1], sum[2], sum[3]})
	if !derived.IsGlobalUnicast() { // the broadcast address
		return derived.Prev()
	}
	return derived
}
