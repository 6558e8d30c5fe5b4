package inside

import (
	"net"
	"net/netip"
	"sync"
	"time"
)

// localPeers are those who may ask: this machine and the containers on its bridge. Others could
// reach the addresses by a route of their own, if they stand on one wire with it.
type localPeers struct {
	bridge string

	mu          sync.Mutex
	refreshedAt time.Time
	ranges      []netip.Prefix
}

// peerRefreshInterval is how old what is known of this machine's addresses may be.
const peerRefreshInterval = 2 * time.Second

func (n *localPeers) contains(a netip.Addr) bool {
	a = a.Unmap()
	if a.IsLoopback() || inServiceRange(a) {
		return true
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if time.Since(n.refreshedAt) > peerRefreshInterval {
		n.refreshedAt, n.ranges = time.Now(), localPrefixes(n.bridge)
	}
	for _, p := range n.ranges {
		if p.Contains(a) {
			return true
		}
	}
	return false
}

// inServiceRange says whether an address is of a block, of any orchd: a program of this machine has it when it
// asks there.
func inServiceRange(a netip.Addr) bool {
	return a.Compare(firstBlock) >= 0 && a.Less(blockPrefix(maxBlocks).Addr())
}

// localPrefixes are the addresses of this machine, and the network of the bridge.
func localPrefixes(bridge string) (out []netip.Prefix) {
	all, err := net.Interfaces()
	if err != nil {
		return out
	}
	for _, i := range all {
		addrs, _ := i.Addrs() // none where it has just gone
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

// filteredListener is a listener that lets nobody else in. It is the kernel's in all else.
type filteredListener struct {
	*net.TCPListener
	allow func(netip.Addr) bool
}

func (g filteredListener) Accept() (net.Conn, error) {
	for {
		conn, err := g.TCPListener.Accept()
		if err != nil {
			return nil, err
		}
		if from, err := netip.ParseAddrPort(conn.RemoteAddr().String()); err == nil && g.allow(from.Addr()) {
			return conn, nil
		}
		conn.Close()
	}
}
