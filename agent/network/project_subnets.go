package network

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

const (
	// subnetBits gives a project 253 addresses on each node.
	subnetBits = 24
	// siteBits is the size that the network around a node is assumed to have. The routes of a
	// machine in a VPC show only its own subnet.
	siteBits = 16
	// Shorter routes are a default route, which VPN clients split in halves.
	minRouteBits = 8
	// retrySubnets is the number of free subnets from which a repeated attempt picks one.
	retrySubnets = 32
)

// defaultSubnetPools begin with the one part of 172.16.0.0/12 that Docker's pools leave out, because
// applications are often configured to trust a proxy in that range.
var defaultSubnetPools = []netip.Prefix{netip.MustParsePrefix("172.16.0.0/16"), netip.MustParsePrefix("10.216.0.0/14")}

// ParseSubnetPools parses the value of --project-subnets. The empty text gives nil.
func ParseSubnetPools(text string) (pools []netip.Prefix, err error) {
	for field := range strings.FieldsFuncSeq(text, func(r rune) bool { return r == ',' || r == ' ' }) {
		p, err := netip.ParsePrefix(field)
		if err != nil || !p.Addr().Is4() || p.Bits() < minRouteBits || p.Bits() > subnetBits {
			return nil, fmt.Errorf("expected IPv4 ranges of /%d to /%d, separated by commas, such as 10.216.0.0/16", minRouteBits, subnetBits)
		}
		pools = append(pools, p.Masked())
	}
	return pools, nil
}

// freeSubnet returns a subnet that hides nothing that this machine can reach. attempt counts from 0.
func (pn *projectNetworks) freeSubnet(ctx context.Context, attempt int) (netip.Prefix, error) {
	networks, err := pn.cfg.Engine.Networks(ctx, nil)
	if err != nil {
		return netip.Prefix{}, err
	}

	used, err := routedPrefixes()
	if err != nil {
		return netip.Prefix{}, fmt.Errorf("list the routes: %w", err)
	}

	for _, network := range networks {
		used = append(used, network.Subnet)
	}

	pools, margin := pn.cfg.SubnetPools, subnetBits
	if len(pools) == 0 {
		pools, margin = defaultSubnetPools, siteBits
	}

	own, _ := netip.ParseAddr(pn.cfg.Addr) // behind NAT, the state has another address
	for _, node := range append(pn.Firewall.peerAddrs(), own) {
		site, _ := node.Prefix(margin)
		used = append(used, site)
	}

	subnet, ok := chooseSubnet(pools, used, attempt)
	if !ok {
		return subnet, fmt.Errorf("no subnet of %s is free for the project's network: start orchd with another --project-subnets", pools)
	}

	return subnet, nil
}

// routedPrefixes reads all routing tables, because VPNs such as Tailscale have their own. A throw
// route only exempts a range from its table.
func routedPrefixes() (prefixes []netip.Prefix, err error) {
	anyTable := &netlink.Route{Table: unix.RT_TABLE_UNSPEC}
	routes, err := netlink.RouteListFiltered(netlink.FAMILY_V4, anyTable, netlink.RT_FILTER_TABLE)
	for _, route := range routes {
		p, _ := netip.ParsePrefix(route.Dst.String()) // an invalid prefix has -1 bits
		if p.Bits() >= minRouteBits && route.Type != unix.RTN_THROW {
			prefixes = append(prefixes, p)
		}
	}
	return prefixes, err
}

// chooseSubnet returns the first free subnet, so that projects hide as little of the pools as possible.
// Nodes that share an engine all choose that one, so a repeated attempt chooses at random.
func chooseSubnet(pools, used []netip.Prefix, attempt int) (netip.Prefix, bool) {
	free := freeSubnets(pools, used, retrySubnets)
	if len(free) == 0 {
		return netip.Prefix{}, false
	}
	if attempt == 0 {
		return free[0], true
	}
	return free[rand.IntN(len(free))], true
}

// freeSubnets returns the first subnets of the pools that overlap none in used, up to limit.
func freeSubnets(pools, used []netip.Prefix, limit int) (free []netip.Prefix) {
	for _, pool := range pools {
		first := pool.Addr().As4()
		for i := range 1 << (subnetBits - pool.Bits()) {
			subnet := netip.PrefixFrom(netip.AddrFrom4([4]byte{first[0], first[1] + byte(i>>8), first[2] + byte(i)}), subnetBits)
			if !slices.ContainsFunc(used, subnet.Overlaps) {
				free = append(free, subnet)
			}
			if len(free) == limit {
				return free
			}
		}
	}
	return free
}
