package proxy

import (
	"errors"
	"net"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// rejectMalformed responds to a request that could not be parsed and closes the connection, because
// the start of the next request is unknown.
func (c *clientConn) rejectMalformed(err error) {
	c.closing = true
	r := responseFor(err)
	c.proxy.metrics.countLimit(r.limit)
	c.proxy.unrouted.record(r.status, 0)
	c.proxy.unrouted.outcomes.add(requestOutcome{failed: r.status >= 500 && !r.blamesClient()})
	c.proxy.recordRefusal(r, c.describeMalformed())
	c.finalResponse = r.append(nil, nil, thenClose)
}

// lingerClose writes a connection's last response and waits briefly for the client to read it.
// Closing with unread input would reset the connection.
func (c *clientConn) lingerClose(resp []byte) {
	if c.ctx.Err() != nil {
		return
	}

	c.clearTimeout()
	deadline := time.Now().Add(lingerTime)
	giveUpAt := time.Now().Add(c.proxy.cfg.BodyTimeout)
	if err := c.conn.SetDeadline(deadline); err != nil {
		return
	}
	if c.write(resp) != nil {
		return
	}

	half, ok := c.conn.(interface{ CloseWrite() error })
	if !ok || half.CloseWrite() != nil {
		return
	}

	b := make([]byte, lingerRead)
	if c.bodyLeft {
		closed := c.discardBody(b)
		deadline, giveUpAt = time.Now().Add(lingerTime), time.Now().Add(c.proxy.cfg.BodyTimeout)
		if closed || c.conn.SetDeadline(deadline) != nil {
			return
		}
	}

	unacked := c.unackedBytes()
	for n := 0; ; {
		m, err := c.conn.Read(b)
		if c.shouldStopReading(err) {
			return
		}

		n += m
		now := time.Now()
		if n < lingerBytes && now.Before(deadline) {
			if err != nil && c.conn.SetDeadline(deadline) != nil { // an interrupt, not the deadline
				return
			}
			continue
		}

		// A long response may still be in transit. Closing would make a client that is still
		// sending lose it, so that client gets up to BodyTimeout. A client that sends nothing is
		// waited for only while it keeps reading.
		prevUnacked := unacked
		unacked = c.unackedBytes()
		stalled := n == 0 && unacked >= prevUnacked
		if unacked == 0 || stalled || now.After(giveUpAt) {
			return
		}

		deadline = now.Add(lingerTime)
		if c.conn.SetDeadline(deadline) != nil {
			return
		}
	}
}

// shouldStopReading reports whether the last read failed or the connection's context has ended. An
// expired deadline is not a failure.
func (c *clientConn) shouldStopReading(readErr error) bool {
	failed := readErr != nil && !errors.Is(readErr, os.ErrDeadlineExceeded)
	return failed || c.ctx.Err() != nil
}

// unackedBytes returns how many bytes the client has not acknowledged. Closing with unread input
// would drop them.
func (c *clientConn) unackedBytes() int {
	if c.sock == nil {
		return 0
	}
	n := 0
	err := c.sock.Control(func(fd uintptr) {
		var err error
		if n, err = unix.IoctlGetInt(int(fd), unix.SIOCOUTQ); err != nil {
			n = 0 // the socket does not support the query
		}
	})
	if err != nil {
		return 0 // the connection is closed
	}
	return n
}

// resetConn closes the connection with a TCP reset. For a response without a length or chunks, that
// is the only way to signal truncation.
func (c *clientConn) resetConn() {
	conn := c.conn
	if secure, ok := c.conn.(*tlsConn); ok {
		conn = secure.tracked.Conn // bypass TLS, which would send close_notify
	}
	if tcp, ok := conn.(*net.TCPConn); ok {
		tcp.SetLinger(0) // fails only on a closed connection
	}
	conn.Close()
}

const (
	lingerTime  = 500 * time.Millisecond
	lingerBytes = 64 << 10
	lingerRead  = 2 << 10 // read size; small, because all connections may linger at once during shutdown
)
