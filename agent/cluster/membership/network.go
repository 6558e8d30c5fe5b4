package membership

import (
	"context"
	"net"
)

// network opens the sockets of a transport.
type network interface {
	Listen(addr string) (net.Listener, error)
	ListenPacket(addr string) (net.PacketConn, error)
	Dial(ctx context.Context, addr string) (net.Conn, error)
}

// hostNetwork opens real TCP and UDP sockets.
type hostNetwork struct{}

func (hostNetwork) Listen(addr string) (net.Listener, error) { return net.Listen("tcp", addr) }

func (hostNetwork) ListenPacket(addr string) (net.PacketConn, error) {
	conn, err := net.ListenPacket("udp", addr)
	if err != nil {
		return nil, err
	}
	conn.(*net.UDPConn).SetReadBuffer(udpReadBuffer) // Linux caps the size instead of failing
	return conn, nil
}

func (hostNetwork) Dial(ctx context.Context, addr string) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, "tcp", addr)
}
