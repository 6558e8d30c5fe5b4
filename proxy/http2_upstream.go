package proxy

import (
	"context"
	"net"
	"time"

	"golang.org/x/sys/unix"
)

// One connection carries all requests to a row that uses HTTP/2, so the proxy must notice when it is dead.

const (
	// upstreamPingInterval is how long such a connection may be silent before it is pinged. gRPC servers close
	// a connection whose client pings more often than every five minutes.
	upstreamPingInterval = 6 * time.Minute
	// http2AckTimeout is how long data, a TCP keep-alive probe or a ping may go unacknowledged.
	http2AckTimeout = 30 * time.Second
)

// connectHTTP2 is like connect, and lets the kernel end the connection if the row's host is lost.
func (p *Proxy) connectHTTP2(ctx context.Context, network, addr string) (net.Conn, error) {
	conn, err := p.connect(ctx, network, addr)
	if err != nil {
		return nil, err
	}

	if raw := rawSocket(conn); raw != nil {
		raw.Control(func(fd uintptr) { // fails only on a closed connection, like the call below
			unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(http2AckTimeout.Milliseconds()))
		})
	}
	return conn, nil
}
