package routing

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"syscall"

	"orch/agent/api"
	"orch/agent/cluster"
	"orch/fsm"
)

// Forwarder implements server.PortForwarder.
type Forwarder struct {
	Self  string
	Peers *cluster.Peers
	Dial  func(ctx context.Context, d net.Dialer, network, addr string) (net.Conn, error)
}

// DialPort connects through the container's node, also if that is this one.
func (f *Forwarder) DialPort(ctx context.Context, v *fsm.State, row fsm.Container, port int) (api.PortStream, error) {
	sv, _ := v.Service(row.Service)
	node, _ := v.Node(row.Node)
	declared := sv.SpecOf(row).ContainerPort
	own, err := netip.ParseAddrPort(row.LocalAddr)
	if err == nil && int(own.Port()) == declared && !own.Addr().IsLoopback() && own.Addr().String() != node.Addr {
		return f.Peers.ClientAt(node.APIAddr).DialContainer(ctx, api.ContainerPort{Service: row.Service, Number: row.Number, Generation: row.Generation, Port: port})
	}

	// Any other port at its address would be the machine's.
	if port != declared {
		return nil, fmt.Errorf("%w: %s/%d has no address of its own, as with rootless Docker or the process engine: only its port %d can be forwarded, not %d",
			api.ErrBadRequest, row.Service, row.Number, declared, port)
	}

	addr, _ := DialAddr(v, row, f.Self)
	conn, err := f.Dial(ctx, net.Dialer{}, "tcp", addr)
	if errors.Is(err, syscall.ECONNREFUSED) {
		return nil, api.ErrPortClosed
	} else if err != nil {
		return nil, fmt.Errorf("%w from %s: %w", api.ErrUnreachable, addr, err)
	}

	return conn.(*net.TCPConn), nil
}
