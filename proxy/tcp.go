package proxy

import (
	"io"
	"net"
	"net/http"
	"sync"
	"time"
)

// proxyTCP gives the client's connection to the row whose turn it is, or to the next one that
// takes connections, and carries bytes both ways until both sides have ended. It is one request
// in flight on that row for as long.
func (c *clientConn) proxyTCP(s *service) {
	c.detached.Store(true) // it ends by itself, or with the node
	p := c.proxy
	t := &requestState{proxy: p, routing: p.routing.Load(), service: s, listenerService: s.Name, start: time.Now()}
	if s.CountAll {
		s.turns.served.Add(1)
	}
	code := http.StatusOK
	defer func() {
		t.releaseUpstream()
		p.recordRequest(t, code, "TCP", "", c.peer.ip, "")
	}()
	rc, err := c.dialAnyUpstream(t)
	if err != nil {
		code = responseFor(err).status
		p.metrics.countLimit(responseFor(err).limit)
		c.resetConn()
		return
	}
	defer rc.Close()
	defer c.conn.Close()
	t.servedBy = t.upstream
	c.attachUpstream(rc) // so that the end of the node ends both
	c.copyBothWays(rc)
}

// dialAnyUpstream connects to a row.
func (c *clientConn) dialAnyUpstream(t *requestState) (*upstreamConn, error) {
	for {
		if err := t.claimUpstream(c.ctx); err != nil {
			return nil, err
		}
		rc, err := c.proxy.dial(c.ctx, t.upstream.Addr)
		if err == nil {
			return rc, nil
		}
		if c.ctx.Err() != nil { // the node ends; that is no fault of the row
			return nil, errClientGone
		}
		if err := t.handleFailure(t.upstream, err, sentNothing, true); err != nil {
			return nil, err
		}
	}
}

// copyBothWays copies both ways. A side that has said its last may still hear the other; only a client
// whose row has ended does not stay for ever.
func (c *clientConn) copyBothWays(rc *upstreamConn) {
	client, ok := c.conn.(*net.TCPConn)
	if !ok {
		return
	}
	var up sync.WaitGroup
	up.Go(func() {
		if _, err := io.Copy(rc.TCPConn, client); err != nil {
			rc.SetDeadline(longAgo) // fails on a closed connection only, as do the others
			return
		}
		rc.CloseWrite()
	})
	if _, err := io.Copy(client, rc.TCPConn); err != nil {
		client.SetDeadline(longAgo)
	} else {
		client.CloseWrite()
		c.setTimeout(c.proxy.cfg.QuietTimeout)
	}
	up.Wait()
}
