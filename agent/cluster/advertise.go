package cluster

import (
	"net"
	"net/netip"

	"orch/agent/cluster/consensus"
)

// advertised returns the host:port at which other nodes reach a port that listens on addr.
func (c Config) advertised(addr string) string {
	if host, port, err := net.SplitHostPort(addr); err == nil && host == c.Addr && c.AdvertiseAddr != "" {
		return net.JoinHostPort(c.AdvertiseAddr, port)
	}
	return addr
}

// advertisedLayer makes Raft announce an address other than the one that it listens on.
type advertisedLayer struct {
	consensus.Layer
	addr netip.AddrPort
}

func (l advertisedLayer) Addr() net.Addr { return net.TCPAddrFromAddrPort(l.addr) }
