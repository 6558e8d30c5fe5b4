package proxy

import (
	"io"
	"net"
	"net/http"
	"sync"
	"time"
)

// serveTCP serves the connection unless it carries HTTP, and reports whether it did. s is nil if to
// names no service, or one that does not exist.
func (c *clientConn) serveTCP(s *service, to destination, peer *net.TCPAddr) bool {
	if s == nil {
		if to.port == 0 && !to.redirected {
			return false
		}
		c.resetConn()
		return true
	}

	if !to.isHTTP(s) && !to.inside.IsValid() && !c.admitConnection(s) {
		c.resetConn()
		return true
	}

	prepared := c.proxy.prepared.takeFor(peer, to, s)
	bypasses := prepared != nil || to.bypassesRotation(s)
	if !bypasses && !s.TCP {
		return false
	}

	to = c.withClient(to, s)
	state := &requestState{proxy: c.proxy, client: c, service: s, listenerService: s.Name, start: time.Now()}
	if bypasses && c.proxyToTarget(state, to, prepared) {
		return true
	}

	if s.TCP {
		c.proxyTCP(state, to)
	}

	return s.TCP
}

// proxyTCP connects the client to the row whose turn it is, or to the next one that accepts, and
// copies data both ways until both sides have closed. The connection counts as one in-flight
// request on that row.
func (c *clientConn) proxyTCP(state *requestState, to destination) {
	c.detached.Store(true) // a drain does not interrupt it before the drain timeout

	p := c.proxy
	state.refresh()
	if s := state.service; s.CountAll {
		s.turns.AddServed(1)
	}

	code := http.StatusOK
	defer func() {
		state.releaseUpstream()
		p.recordRequest(state, code, methodTCP, "", c.peer.ip, "")
	}()

	var err error
	if to.keepsClient {
		err = c.relayThroughNode(state, to)
	} else {
		err = c.relayDirectly(state)
	}
	if err != nil {
		code, state.clientAtFault = responseFor(err).status, responseFor(err).blamesClient()
		state.noteRefusedConnection(responseFor(err))
		c.resetConn()
	}
}

// relayDirectly returns an error if no row has accepted the connection.
func (c *clientConn) relayDirectly(state *requestState) error {
	rc, err := c.dialAnyUpstream(state)
	if err != nil {
		return err
	}
	defer rc.Close()
	defer c.conn.Close()

	state.servedBy = state.upstream
	c.attachUpstream(rc) // so that a shutdown aborts both connections
	defer c.proxy.closeWhenGone(rc.row.container(), rc, c.sock)()
	c.copyBothWays(rc)
	return nil
}

// relayThroughNode is like relayDirectly, for a container that must see its client.
func (c *clientConn) relayThroughNode(state *requestState, to destination) error {
	c.clearInterrupt()
	tc, err := state.connectRow(c.ctx, to)
	if err != nil {
		return err
	}
	defer tc.stream.Close()

	state.servedBy = state.upstream
	c.relayToTarget(tc)
	return nil
}

// noteRefusedConnection records why a TCP connection is reset, unless its client has left.
func (rs *requestState) noteRefusedConnection(r *localResponse) {
	rs.proxy.metrics.countLimit(r.limit)
	if r != errClientClosedRequest && r.limit != limitClientGone {
		rs.reason = r.operatorReason()
	}
}

// dialAnyUpstream connects to a row, trying each in turn.
func (c *clientConn) dialAnyUpstream(state *requestState) (*upstreamConn, error) {
	for {
		if err := state.claimUpstream(c.ctx); err != nil {
			return nil, err
		}
		rc, err := c.proxy.dial(c.ctx, state.upstream)
		if err == nil {
			c.proxy.forgetFailedDials(rc.row)
			return rc, nil
		}
		if c.ctx.Err() != nil { // the node is shutting down, which is not the row's fault
			return nil, errClientGone
		}
		const replayable = true // nothing has been relayed yet
		if err := state.handleFailure(state.upstream, err, sentNothing, replayable); err != nil {
			return nil, err
		}
	}
}

// copyBothWays relays data in both directions and supports half-close. After the row has closed its
// side, the client has ResponseIdleTimeout to finish.
func (c *clientConn) copyBothWays(rc *upstreamConn) {
	client, ok := c.conn.(*net.TCPConn)
	if !ok {
		return
	}

	var upload sync.WaitGroup
	upload.Go(func() {
		if _, err := io.Copy(rc.Conn, client); err != nil {
			rc.SetDeadline(longAgo) // fails only on a closed connection, like the calls below
			return
		}
		rc.CloseWrite()
	})

	if _, err := io.Copy(client, rc.Conn); err != nil {
		client.SetDeadline(longAgo)
	} else {
		client.CloseWrite()
		c.setTimeout(c.proxy.cfg.ResponseIdleTimeout)
	}
	upload.Wait()
}
