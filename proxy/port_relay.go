package proxy

import (
	"context"
	"io"
	"net"
	"net/http"
	"sync"
	"time"
)

// Stream is a connection that supports half-close.
type Stream interface {
	io.ReadWriteCloser
	CloseWrite() error
}

// Nodes connects to the containers of other nodes.
type Nodes interface {
	// DialContainer makes a node call RelayToContainer. ctx bounds only the attempt to connect.
	DialContainer(ctx context.Context, node string, to ContainerPort) (Stream, error)
}

// proxyToTarget serves a connection that bypasses the rotation. It returns false, having done
// nothing, if the rotation serves it after all.
func (c *clientConn) proxyToTarget(state *requestState, d destination, tc *targetConn) bool {
	c.detached.Store(true) // a drain does not interrupt it before the drain timeout
	c.clearInterrupt()

	p := c.proxy
	var err error
	if tc == nil {
		tc, err = state.connectTarget(c.ctx, d)
	}
	if err != nil {
		c.resetConn()
		state.noteRefusedConnection(responseFor(err))
		p.recordRequest(state, responseFor(err).status, methodTCP, "", c.peer.ip, "")
		return true
	}
	if tc == nil {
		return false
	}
	defer tc.close()
	defer p.closeWhenGone(tc.container, tc.stream, c.sock)()

	if d.replica == 0 { // readiness does not apply to a replica's own address
		c.attachTarget(tc)
	}

	conn := c.conn
	if secure, ok := conn.(*tlsConn); ok {
		conn = secure.tracked.Conn // the container does its own TLS
	}
	defer conn.Close()

	if tc.lost != nil {
		defer context.AfterFunc(tc.lost, func() {
			conn.Close()
			tc.stream.Close()
		})()
	}

	if client, ok := conn.(*net.TCPConn); ok {
		p.relay(c.ctx, client, tc.stream)
	}

	state.servedBy = tc.slots
	p.recordRequest(state, http.StatusOK, methodTCP, "", c.peer.ip, "")
	return true
}

// RelayToContainer serves another node's connection to a container of this node. Once the container
// has accepted, it calls accept for the other node's stream, and returns when both sides have
// closed. Run drains the stream like a client's connection.
func (p *Proxy) RelayToContainer(ctx context.Context, to ContainerPort, accept func() (Stream, error)) error {
	defer p.metrics.conns.Add(-1)
	if int(p.metrics.conns.Add(1)) > p.cfg.MaxConns {
		p.metrics.countLimit(limitConns)
		p.recordRefusal(errTooManyConns, RecordedRequest{Service: to.Service, Method: methodTCP})
		return errTooManyConns
	}

	s := p.routing.Load().services[to.Service]
	if s == nil || p.relayCtx.Err() != nil {
		return ErrNoTarget
	}

	target, ok := p.localTarget(s, to)
	if !ok {
		return ErrNoTarget
	}

	container, err := p.dialBridge(ctx, target.IP, to.Port)
	if err != nil {
		return err
	}
	defer container.Close()

	peer, err := accept()
	if err != nil {
		return err
	}
	defer peer.Close()

	p.relay(p.relayCtx, peer, container)
	return nil
}

// relay copies data both ways until both sides have closed, one fails, or ctx is done. After the
// container has closed its side, the client has ResponseIdleTimeout to finish.
func (p *Proxy) relay(ctx context.Context, client, container Stream) {
	abort := func() {
		client.Close()
		container.Close()
	}
	defer context.AfterFunc(ctx, abort)()

	var upload sync.WaitGroup
	upload.Go(func() {
		if _, err := io.Copy(container, client); err != nil {
			// A container that responds and closes without reading fails this copy, and its
			// response must still arrive.
			container.CloseWrite()
			time.AfterFunc(abortDelay, abort)
			return
		}
		container.CloseWrite() // fails only on a broken connection, which the other copy reports
	})

	if _, err := io.Copy(client, container); err != nil {
		abort()
	} else {
		client.CloseWrite()
		defer time.AfterFunc(p.cfg.ResponseIdleTimeout, abort).Stop()
	}
	upload.Wait()
}

// abortDelay is how long a response may take once the opposite direction has failed.
const abortDelay = time.Second
