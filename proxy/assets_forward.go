package proxy

import (
	"context"
	"net/http"
	"time"
)

// This file sends the retries of assets.go, on both request paths.

// retryMissingAsset replaces the parsed response from first if it lacks a static file that another build has.
// It returns the connection of the response that the client should get.
func (c *clientConn) retryMissingAsset(first *upstreamConn) *upstreamConn {
	bufs := c.bufs
	if !bufs.req.hasNoBody() {
		return first
	}

	retry := bufs.state.beginAssetRetry(bufs.resp.code, &bufs.resp)
	if retry == nil {
		return first
	}

	c.setTimeout(0) // its expiry would also interrupt the first response
	unused := &requestBuffers{respIn: make([]byte, responseBufferSize)}
	bufs.swapResponse(unused)

	second, err := c.requestAsset(retry)
	if err == nil && hasAsset(bufs.resp.code, &bufs.resp) {
		if c.attachUpstream(second) {
			c.dropResponse(first, unused)
		} else {
			first.Close() // it has been interrupted
		}
		retry.accept()
		return second
	}

	bufs.swapResponse(unused)
	if err == nil {
		c.dropResponse(second, unused)
	}
	retry.abandon()
	return first
}

// swapResponse exchanges the parsed response headers, and the input that they point into.
func (b *requestBuffers) swapResponse(other *requestBuffers) {
	b.resp, other.resp = other.resp, b.resp
	b.respIn, other.respIn = other.respIn, b.respIn
	b.respR, other.respR = other.respR, b.respR
	b.respW, other.respW = other.respW, b.respW
}

// dropResponse ends a response that the client does not get. It keeps rc only if bufs has the whole body.
func (c *clientConn) dropResponse(rc *upstreamConn, bufs *requestBuffers) {
	resp := &bufs.resp
	complete := resp.bodyLength(c.bufs.req.method) == int64(bufs.respW-bufs.respR)
	if !complete || !resp.reusable() || rc.singleUse || c.bufs.req.singleUse {
		rc.Close()
		return
	}

	rc.markIdle(c.proxy.clients.now.Load(), resp.keepAliveSeconds)
	if !rc.row.idle.put(rc) {
		rc.Close()
	}
}

// requestAsset sends the request to the retry's row, and parses its response header.
func (c *clientConn) requestAsset(retry *assetRetry) (*upstreamConn, error) {
	ctx, cancel := context.WithDeadline(c.ctx, retry.deadline)
	defer cancel()

	const recentOnly = false
	if rc := retry.row.idle.get(c.proxy.clients.now.Load(), recentOnly); rc != nil {
		err := c.requestAssetOn(ctx, rc)
		mayBeStale := c.bufs.respW == 0 && ctx.Err() == nil
		if err == nil || !mayBeStale {
			return rc, err
		}
	}

	rc, err := c.proxy.dial(ctx, retry.row.Addr)
	if err != nil {
		return nil, err
	}
	rc.row = retry.row

	return rc, c.requestAssetOn(ctx, rc)
}

// requestAssetOn is requestAsset on one connection, which it closes after an error.
func (c *clientConn) requestAssetOn(ctx context.Context, rc *upstreamConn) error {
	stop := context.AfterFunc(ctx, func() { rc.SetDeadline(longAgo) }) // fails only on a closed connection
	err := c.exchangeHeaders(rc)
	if !stop() {
		err = ctx.Err()
	}

	if err != nil {
		rc.Close()
	}
	return err
}

// exchangeHeaders sends the request and parses the final response header, without writing to the client.
func (c *clientConn) exchangeHeaders(rc *upstreamConn) (err error) {
	bufs := c.bufs
	bufs.respW, err = rc.roundTrip(bufs.out, bufs.respIn)
	if err != nil {
		return err
	}

	for {
		if err := c.readResponseHeader(rc); err != nil {
			return err
		}
		if bufs.resp.code == http.StatusSwitchingProtocols {
			return errResponseUpgrade
		}
		if bufs.resp.code >= http.StatusOK {
			bufs.dropExcess()
			return nil
		}
	}
}

// retryMissingAsset returns first, unless it lacks a static file that another build has.
func (e *httpExchange) retryMissingAsset(r *http.Request, first *http.Response) *http.Response {
	if r.ContentLength != 0 {
		return first
	}

	retry := e.state.beginAssetRetry(first.StatusCode, mapHeader{first.Header})
	if retry == nil {
		return first
	}

	ctx, cancel := context.WithCancel(r.Context())
	timer := time.AfterFunc(time.Until(retry.deadline), cancel) // a deadline on ctx would also limit the body
	second, _, err := e.send(r.WithContext(ctx), retry.row)
	inTime := timer.Stop()

	if err == nil && inTime && hasAsset(second.StatusCode, mapHeader{second.Header}) {
		first.Body.Close()
		retry.accept()
		return second
	}

	if err == nil {
		second.Body.Close()
	}
	retry.abandon()
	return first
}
