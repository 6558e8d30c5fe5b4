package dns

import (
	"net"
	"net/netip"
	"slices"

	"github.com/miekg/dns"
)

// Conf are the files that name a machine's resolvers; the second counts where the first names only
// one of systemd's on this machine, which containers do not reach.
type Conf struct {
	Files []string
	Self  netip.Addr // never asked: it is us
}

// Machine is where a Linux machine has them.
func Machine(self netip.Addr) Conf {
	return Conf{[]string{"/etc/resolv.conf", "/run/systemd/resolve/resolv.conf"}, self}
}

// forward asks the resolvers in their order.
func (c Conf) forward(q *dns.Msg, network string) *dns.Msg {
	conf, err := dns.ClientConfigFromFile(c.Files[0])
	if err == nil {
		for _, server := range conf.Servers {
			if server == c.Self.String() {
				continue
			}
			client := dns.Client{Net: network, UDPSize: dns.MaxMsgSize}
			if reply, _, err := client.Exchange(q, net.JoinHostPort(server, conf.Port)); err == nil {
				return reply
			}
		}
	}
	return new(dns.Msg).SetRcode(q, dns.RcodeServerFailure)
}

// maxNameservers is how many a resolv.conf can name.
const maxNameservers = 3

// For is what the resolv.conf of a container says: it asks us first, and leaves zone out of names.
// The machine's own resolvers follow, so that the rest of the world is found where we do not run.
func (c Conf) For(zone string) (servers, search []string) {
	servers, search = []string{c.Self.String()}, []string{zone}
	for _, file := range c.Files {
		conf, err := dns.ClientConfigFromFile(file)
		if err != nil {
			continue
		}
		for _, s := range conf.Servers {
			if a, err := netip.ParseAddr(s); err == nil && !a.IsLoopback() && len(servers) < maxNameservers && !slices.Contains(servers, s) {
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
