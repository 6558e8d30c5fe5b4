package routing

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http/httptrace"
	"sync"

	"orch/agent/api"
	"orch/agent/cluster"
	"orch/agent/cluster/pki"
	"orch/fsm"
	"orch/proxy"
)

// ContainerDialer implements proxy.Nodes over the nodes' API.
type ContainerDialer struct {
	Peers *cluster.Peers

	handshakes handshakeLimiter
}

// DialContainer connects to any port of a container on another node.
func (d *ContainerDialer) DialContainer(ctx context.Context, node string, to proxy.ContainerPort) (proxy.Stream, error) {
	client, err := d.Peers.Client(node)
	if err != nil {
		return nil, err
	}

	release := func() {}
	if to.Client.IsValid() {
		if release, err = d.handshakes.acquire(ctx, node); err != nil {
			return nil, err
		}
		defer release()
	}

	var conn net.Conn
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(info httptrace.GotConnInfo) {
		conn = info.Conn
		release()
	}})

	stream, err := client.DialContainer(ctx, api.ContainerPort(to))
	if errors.Is(err, api.ErrPortClosed) {
		return nil, proxy.ErrPortClosed
	}
	if err != nil {
		return nil, err
	}
	return nodeStream{stream, conn}, nil
}

// nodeStream is a stream to another node, and the connection that carries it.
type nodeStream struct {
	proxy.Stream
	conn net.Conn
}

// SetLinger lets the proxy discard unsent data, which must not reach a replaced container when a partition heals.
func (s nodeStream) SetLinger(seconds int) error {
	for conn := s.conn; ; {
		switch c := conn.(type) {
		case *tls.Conn:
			conn = c.NetConn()
		case *pki.Conn:
			conn = c.Conn
		case *net.TCPConn:
			return c.SetLinger(seconds)
		default:
			return errors.ErrUnsupported
		}
	}
}

// maxClientHandshakes limits the TLS handshakes with one node for outside clients. A burst of clients would otherwise
// make that node drop handshakes, including those of the cluster's own requests.
const maxClientHandshakes = pki.MaxHandshakes / 4

// handshakeLimiter enforces maxClientHandshakes.
type handshakeLimiter struct {
	slots sync.Map // a chan struct{} for each node
}

// acquire waits for a slot. release may be called more than once.
func (l *handshakeLimiter) acquire(ctx context.Context, node string) (release func(), err error) {
	stored, _ := l.slots.LoadOrStore(node, make(chan struct{}, maxClientHandshakes))
	slots := stored.(chan struct{})
	select {
	case slots <- struct{}{}:
		return sync.OnceFunc(func() { <-slots }), nil
	case <-ctx.Done():
		return nil, fmt.Errorf("wait for other connections to node %s: %w", node, ctx.Err())
	}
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
