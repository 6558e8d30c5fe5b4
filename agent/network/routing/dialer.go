package routing

import (
	"context"
	"errors"
	"fmt"

	"orch/agent/api"
	"orch/agent/cluster"
	"orch/fsm"
	"orch/proxy"
)

// ContainerDialer implements proxy.Nodes over the nodes' API.
type ContainerDialer struct {
	Peers *cluster.Peers
}

// DialContainer connects to any port of a container on another node.
func (d *ContainerDialer) DialContainer(ctx context.Context, node string, to proxy.ContainerPort) (proxy.Stream, error) {
	client, err := d.Peers.Client(node)
	if err != nil {
		return nil, err
	}
	stream, err := client.DialContainer(ctx, api.ContainerPort(to))
	if errors.Is(err, api.ErrPortClosed) {
		return nil, proxy.ErrPortClosed
	}
	return stream, err
}

// PortRelay returns the other end of ContainerDialer.
func PortRelay(p *proxy.Proxy) api.PortRelay {
	return func(ctx context.Context, to api.ContainerPort, accept func() (api.PortStream, error)) error {
		err := p.RelayToContainer(ctx, proxy.ContainerPort(to), func() (proxy.Stream, error) { return accept() })
		switch {
		case err == nil:
			return nil
		case errors.Is(err, proxy.ErrPortClosed):
			return fmt.Errorf("%w: %w", api.ErrPortClosed, err)
		case errors.Is(err, proxy.ErrNoTarget):
			return fmt.Errorf("%w: %w", fsm.ErrNoSuchRow, err)
		}
		return fmt.Errorf("%w: %w", api.ErrUnreachable, err)
	}
}
