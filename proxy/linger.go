package proxy

import (
	"errors"
	"net"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// rejectMalformed answers a request that was not understood, and ends the connection: where it
// ends cannot be known.
func (c *clientConn) rejectMalformed(err error) {
	c.closing = true
	r := responseFor(err)
	c.proxy.metrics.countLimit(r.limit)
	c.proxy.unrouted.record(r.status, 0)
	c.finalResponse = r.append(nil, nil, true)
}

// lingerClose writes the last answer of a connection and waits a moment for the client to
// read it: closing over unread bytes would reset it.
func (c *clientConn) lingerClose(resp []byte) {
	if c.ctx.Err() != nil {
		return
	}
	c.clearTimeout()
	end := time.Now().Add(lingerTime)
	last := time.Now().Add(c.proxy.cfg.BodyTimeout)
	if err := c.conn.SetDeadline(end); err != nil {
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
		ended := c.discardBody(b)
		end, last = time.Now().Add(lingerTime), time.Now().Add(c.proxy.cfg.BodyTimeout)
		if ended || c.conn.SetDeadline(end) != nil {
			return
		}
	}
	unacked := c.unackedBytes()
	for n := 0; ; {
		m, err := c.conn.Read(b)
		if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) || c.ctx.Err() != nil {
			return
		}
		n += m
		now := time.Now()
		if n < lingerBytes && now.Before(end) {
			if err != nil && c.conn.SetDeadline(end) != nil { // somebody only wanted it to look up
				return
			}
			continue
		}
		// A long answer is still on its way. A client that sends would lose it by a close, so it may
		// pause as in any answer; a silent one is waited for as long as it takes of it.
		was := unacked
		if unacked = c.unackedBytes(); unacked == 0 || n == 0 && unacked >= was || now.After(last) {
			return
		}
		end = now.Add(lingerTime)
		if c.conn.SetDeadline(end) != nil {
			return
		}
	}
}

// unackedBytes is how many bytes the client's machine has not acknowledged. A close over
// unread bytes would drop them.
func (c *clientConn) unackedBytes() int {
	if c.sock == nil {
		return 0
	}
	n := 0
	err := c.sock.Control(func(fd uintptr) {
		var err error
		if n, err = unix.IoctlGetInt(int(fd), unix.SIOCOUTQ); err != nil {
			n = 0 // not a socket that tells
		}
	})
	if err != nil {
		return 0 // it is closed
	}
	return n
}

// resetConn ends the connection so that it cannot be taken for the end of an answer: without
// a length or chunks nothing else tells.
func (c *clientConn) resetConn() {
	conn := c.conn
	if secure, ok := c.conn.(*tlsConn); ok {
		conn = secure.tracked.Conn // TLS would say goodbye
	}
	if tcp, ok := conn.(*net.TCPConn); ok {
		tcp.SetLinger(0) // fails on a closed connection only
	}
	conn.Close()
}

const (
	lingerTime  = 500 * time.Millisecond
	lingerBytes = 64 << 10
	lingerRead  = 2 << 10 // bytes of a read: at the end of a node all its connections may linger
)
