package proxy

import "net"

// ServiceListener is a listener whose connections all go to one service, regardless of host and
// path. If the service does not use HTTP, they are proxied as plain TCP.
type ServiceListener struct {
	net.Listener
	Service string
}
