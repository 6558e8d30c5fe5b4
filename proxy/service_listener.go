package proxy

import "net"

// Door is a listener whose connections are all for one service, whatever host and path they
// ask for. Where that service speaks no HTTP they are passed on as they are.
type Door struct {
	net.Listener
	Service string
}

// serviceByLocalAddr names the service that a connection is for by the address that it came to; "" where
// that is the node's own.
func (r *routingTable) serviceByLocalAddr(conn net.Conn) string {
	if len(r.byAddr) == 0 {
		return ""
	}
	local, _ := conn.LocalAddr().(*net.TCPAddr)
	return r.byAddr[local.AddrPort().Addr().Unmap()]
}
