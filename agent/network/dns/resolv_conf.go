package dns

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/miekg/dns"
)

// ResolvConf lists the files that configure a host's resolvers. The second file is used if the
// first names only systemd's local stub resolver, which containers cannot reach.
type ResolvConf struct {
	Files []string
	Self  netip.Addr // this node's own DNS server; queries are never forwarded to it
}

// HostResolvConf returns the standard files of a Linux host.
func HostResolvConf(self netip.Addr) ResolvConf {
	return ResolvConf{[]string{"/etc/resolv.conf", "/run/systemd/resolve/resolv.conf"}, self}
}

// maxNameservers is the most nameservers that a resolv.conf can list.
const maxNameservers = 3

// ForContainer returns the nameservers and search domains for a container's resolv.conf. This
// node's server and zone come first. The host's resolvers follow, so that external names still
// resolve while orchd is not running.
func (c ResolvConf) ForContainer(zone string) (servers, search []string) {
	servers, search = []string{c.Self.String()}, []string{zone}
	for _, file := range c.Files {
		conf, err := dns.ClientConfigFromFile(file)
		if err != nil {
			continue
		}

		// Docker's bridges have no IPv6 by default, so those resolvers get only the places that are left.
		isIPv6 := func(s string) bool { return strings.Contains(s, ":") }
		for _, s := range append(slices.DeleteFunc(slices.Clone(conf.Servers), isIPv6), conf.Servers...) {
			if a, err := netip.ParseAddr(s); err == nil && !a.IsLoopback() && len(servers) < maxNameservers &&
				!slices.Contains(servers, s) {
				servers = append(servers, s)
			}
		}

		for _, s := range conf.Search {
			if !slices.Contains(search, s) {
				search = append(search, s)
			}
		}

		if len(servers) > 1 {
			break
		}
	}

	return servers, search
}
