package webconfig

import (
	"net/netip"
	"slices"
)

// A container sees the proxy at the gateway of its bridge, at a node's address, or at a node's end of the WireGuard
// tunnel. All of them count, because a project can be isolated, a container moved or the tunnel turned on without
// another apply.
var (
	defaultBridgeGateway = netip.MustParseAddr("172.17.0.1")
	// Each isolated project gets a /24 from these, whose first address is the gateway.
	projectPools = []netip.Prefix{netip.MustParsePrefix("172.16.0.0/16"), netip.MustParsePrefix("10.216.0.0/14")}
	tunnelIPv4   = netip.MustParsePrefix("10.248.84.0/24")
	tunnelIPv6   = netip.MustParsePrefix("fd6f:7263:6800::/120")
)

// proxyAddresses returns the addresses that the proxy's requests can come from, with the likely ones first.
func proxyAddresses(nodes []netip.Addr) []netip.Addr {
	nodes = slices.DeleteFunc(slices.Clone(nodes), netip.Addr.IsLoopback) // Docker forwards those from the gateway
	addresses := append([]netip.Addr{defaultBridgeGateway}, nodes...)

	tunnel := tunnelIPv4
	if slices.ContainsFunc(nodes, netip.Addr.Is6) {
		tunnel = tunnelIPv6
	}
	for ip := tunnel.Addr().Next(); tunnel.Contains(ip.Next()); ip = ip.Next() {
		addresses = append(addresses, ip)
	}

	for _, pool := range projectPools {
		first := pool.Addr().As4()
		for i := range 1 << (24 - pool.Bits()) {
			addresses = append(addresses, netip.AddrFrom4([4]byte{first[0], first[1] + byte(i>>8), byte(i), 1}))
		}
	}

	return addresses
}

var privateRanges = []netip.Prefix{
	netip.MustParsePrefix("10.0.0.0/8"), netip.MustParsePrefix("172.16.0.0/12"),
	netip.MustParsePrefix("192.168.0.0/16"), netip.MustParsePrefix("100.64.0.0/10"), netip.MustParsePrefix("fc00::/7"),
}

// coveringRanges returns the ranges that a server has to trust. A whole private range also covers later nodes.
func coveringRanges(proxies []netip.Addr) (ranges []netip.Prefix) {
	for _, ip := range proxies {
		covering := netip.PrefixFrom(ip, ip.BitLen())
		if i := slices.IndexFunc(privateRanges, func(p netip.Prefix) bool { return p.Contains(ip) }); i >= 0 {
			covering = privateRanges[i]
		}
		ranges = append(ranges, covering)
	}
	slices.SortFunc(ranges, netip.Prefix.Compare)
	return slices.Compact(ranges)
}

// parseRange returns an invalid prefix, which contains no address, unless text is an address or a CIDR range.
func parseRange(text string) netip.Prefix {
	if ip, err := netip.ParseAddr(text); err == nil {
		return netip.PrefixFrom(ip, ip.BitLen())
	}
	prefix, _ := netip.ParsePrefix(text)
	return prefix
}
