package discovery

import (
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"
)

// localPeers is the set of allowed clients: this host and the containers on its bridges. Without
// this filter, other hosts on the same link could reach the service addresses by adding a route.
type localPeers struct {
	bridge string
	// block has this node's service addresses. A process on this host that connects to one of them
	// gets it as its source address.
	block            netip.Prefix
	onProjectNetwork func(netip.Addr) bool // may be nil

	mu          sync.Mutex
	refreshedAt time.Time
	ranges      []netip.Prefix
}

// peerRefreshInterval is how long the list of this host's addresses is cached.
const peerRefreshInterval = 2 * time.Second

func (l *localPeers) contains(a netip.Addr) bool {
	a = a.Unmap()
	if a.IsLoopback() || l.block.Contains(a) {
		return true
	}
	if l.onProjectNetwork != nil && l.onProjectNetwork(a) {
		return true
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if time.Since(l.refreshedAt) > peerRefreshInterval {
		l.refreshedAt, l.ranges = time.Now(), localPrefixes(l.bridge)
	}
	return slices.ContainsFunc(l.ranges, func(p netip.Prefix) bool { return p.Contains(a) })
}

// localPrefixes returns this host's addresses and the bridge's network.
func localPrefixes(bridge string) (out []netip.Prefix) {
	interfaces, err := net.Interfaces()
	if err != nil {
		return out
	}

	for _, i := range interfaces {
		addrs, _ := i.Addrs() // empty if the interface was just removed
		for _, a := range addrs {
			p, err := netip.ParsePrefix(a.String())
			if err != nil {
				continue
			}
			if i.Name != bridge {
				p = netip.PrefixFrom(p.Addr(), p.Addr().BitLen())
			}
			out = append(out, p.Masked())
		}
	}

	return out
}

// filteredListener is a TCP listener that drops connections from clients that are not allowed.
type filteredListener struct {
	*net.TCPListener
	allow func(netip.Addr) bool
}

func (l filteredListener) Accept() (net.Conn, error) {
	for {
		conn, err := l.TCPListener.Accept()
		if err != nil {
			return nil, err
		}
		if from, err := netip.ParseAddrPort(conn.RemoteAddr().String()); err == nil && l.allow(from.Addr()) {
			return conn, nil
		}
		conn.Close()
	}
}
