package proxy

import (
	"errors"
	"io"
	"os"
)

// tunnel relays an upgraded connection until both sides have closed it.
func (c *clientConn) tunnel(rc *upstreamConn) attemptResult {
	bufs := c.bufs
	result := attemptResult{code: 101, responded: true, sent: sentMaybe}
	bufs.state.servedBy = bufs.state.upstream
	c.closing = true
	defer c.discardConn(rc)
	defer c.proxy.closeWhenGone(rc.row.container(), rc, c.sock)()

	bufs.respOut = bufs.resp.append(bufs.respOut[:0], &bufs.req, &bufs.state, thenKeepOpen)
	bufs.respOut = append(bufs.respOut, bufs.respIn[bufs.respR:bufs.respW]...)
	if (http1Client{c}).Flush() != nil {
		return result
	}
	if _, err := rc.Write(bufs.in[bufs.r:bufs.w]); err != nil {
		return result
	}

	bufs.r, bufs.w = 0, 0
	c.setTimeout(0)
	c.silentSince.Store(0) // a half-closed client may still be reading

	done := make(chan struct{})
	go func() {
		defer close(done)
		defer c.recoverRequest(rc)
		_, err := io.Copy(c.conn, rc.Conn)
		if half, ok := c.conn.(interface{ CloseWrite() error }); err == nil && ok && half.CloseWrite() == nil {
			return
		}
		c.conn.Close() // also ends the other direction
	}()

	for {
		_, err := io.Copy(rc.Conn, c.conn)
		if errors.Is(err, os.ErrDeadlineExceeded) && c.ctx.Err() == nil {
			c.clearInterrupt() // the node is draining; let the tunnel finish on its own
			continue
		}
		if err != nil || rc.CloseWrite() != nil {
			rc.Close()
		}
		break
	}

	<-done
	return result
}
