package proxy

import "net"

// ServiceListener is a listener whose connections all go to one service, regardless of host and
// path. If the service does not use HTTP, they are proxied as plain TCP.
type ServiceListener struct {
	net.Listener
	Service string
}

// serviceByLocalAddr returns the service that owns the connection's local address, or "" if it is
// one of the node's own addresses.
func (r *routingTable) serviceByLocalAddr(conn net.Conn) string {
	if len(r.byAddr) == 0 {
		return ""
	}
	local, _ := conn.LocalAddr().(*net.TCPAddr)
	return r.byAddr[local.AddrPort().Addr().Unmap()]
}
