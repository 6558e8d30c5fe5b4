package proxy

import (
	"errors"
	"net"
	"os"
	"runtime"
	"sync"
	"time"
)

// maxGathered is the number of unsent bytes from which a write blocks.
const maxGathered = 64 << 10

var gatherBufs = sync.Pool{New: func() any { return new([]byte) }}

// gatheredConn joins writes that follow each other closely into one system call. net/http writes
// almost every HTTP/2 frame separately.
//
// It behaves like a larger socket buffer: the write deadline applies to a write that waits for
// room, and accepted data is still sent after Close. While idle, it has no buffer and no goroutine.
type gatheredConn struct {
	net.Conn
	stallTimeout time.Duration // how long the peer may accept nothing
	stallAt      time.Time     // the socket's write deadline; owned by flush

	mu       sync.Mutex
	changed  sync.Cond
	pending  *[]byte // nil if empty
	flushing bool
	deadline time.Time
	err      error // set by Close or a failed write
}

func newGatheredConn(c net.Conn, stallTimeout time.Duration) *gatheredConn {
	g := &gatheredConn{Conn: c, stallTimeout: stallTimeout}
	g.changed.L = &g.mu
	return g
}

// Write implements net.Conn.
func (g *gatheredConn) Write(b []byte) (int, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if err := g.awaitRoom(); err != nil {
		return 0, err
	}
	if g.pending == nil {
		g.pending = gatherBufs.Get().(*[]byte)
	}
	*g.pending = append(*g.pending, b...)
	if !g.flushing {
		g.flushing = true
		go g.flush()
	}
	return len(b), nil
}

// awaitRoom waits until a write can be accepted. g.mu must be held.
func (g *gatheredConn) awaitRoom() error {
	for {
		switch {
		case g.err != nil:
			return g.err
		case !g.deadline.IsZero() && time.Until(g.deadline) <= 0:
			return os.ErrDeadlineExceeded
		case g.pending == nil || len(*g.pending) < maxGathered:
			return nil
		case g.deadline.IsZero():
			g.changed.Wait()
		default:
			timer := time.AfterFunc(time.Until(g.deadline), func() { g.update(func() {}) })
			g.changed.Wait()
			timer.Stop()
		}
	}
}

// update makes a change under the lock, and wakes all waiters.
func (g *gatheredConn) update(change func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	change()
	g.changed.Broadcast()
}

// flush sends data until none is pending.
func (g *gatheredConn) flush() {
	for more := true; more; {
		runtime.Gosched() // goroutines that are ready to run may have more to write
		var batch *[]byte
		g.update(func() { batch, g.pending = g.pending, nil })
		err := g.send(*batch)
		*batch = (*batch)[:0]
		gatherBufs.Put(batch)

		g.update(func() {
			if err != nil {
				g.err, g.pending = err, nil
			}
			more = g.pending != nil
			g.flushing = more
			if !more && g.err != nil {
				g.Conn.Close()
			}
		})
	}
}

// send writes b to the socket. It fails if the peer accepts nothing for a whole stall timeout.
func (g *gatheredConn) send(b []byte) error {
	for {
		if time.Until(g.stallAt) < g.stallTimeout { // moving the deadline for every write is too slow
			g.stallAt = time.Now().Add(g.stallTimeout + g.stallTimeout/8)
			g.Conn.SetWriteDeadline(g.stallAt) // fails only on a closed connection, as the write will
		}
		n, err := g.Conn.Write(b)
		if n == 0 || !errors.Is(err, os.ErrDeadlineExceeded) {
			return err
		}
		b = b[n:]
	}
}

// SetWriteDeadline implements net.Conn.
func (g *gatheredConn) SetWriteDeadline(t time.Time) error {
	g.update(func() { g.deadline = t })
	return nil
}

// SetDeadline implements net.Conn.
func (g *gatheredConn) SetDeadline(t time.Time) error {
	return errors.Join(g.SetWriteDeadline(t), g.SetReadDeadline(t))
}

// Close ends reads and writes. The socket is closed once the pending data has been sent.
func (g *gatheredConn) Close() (err error) {
	g.update(func() {
		g.err = net.ErrClosed
		if g.flushing {
			err = g.SetReadDeadline(longAgo)
		} else {
			err = g.Conn.Close()
		}
	})
	return err
}

// awaitFlushed waits until the pending data has been sent, or sending has failed.
func (g *gatheredConn) awaitFlushed() {
	g.mu.Lock()
	defer g.mu.Unlock()
	for g.flushing {
		g.changed.Wait()
	}
}
