package proxy

import (
	"context"
	"errors"
	"net"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// acceptLoop serves the connections of a listener until ctx ends, and those that wait in its
// queue by then. Connections that speak HTTP/2 are handed over. last is called when no
// other connection will come.
func (p *Proxy) acceptLoop(ctx, abortCtx context.Context, l net.Listener, listenerService string, http2 *connListener, onDone func()) error {
	workers := newWorkerPool(func(conn net.Conn) {
		defer p.metrics.conns.Add(-1)
		p.serveConn(abortCtx, conn, listenerService, http2)
	})
	defer workers.close()
	defer onDone()
	dispatch := func(conn net.Conn) {
		p.metrics.accepted.Add(1)
		if int(p.metrics.conns.Add(1)) > p.cfg.MaxConns {
			p.metrics.conns.Add(-1)
			p.metrics.countLimit(limitConns)
			rejectConn(conn)
			return
		}
		workers.dispatch(conn)
	}
	for {
		conn, err := l.Accept()
		switch {
		case err == nil:
			dispatch(conn)
		case ctx.Err() != nil:
			if _, kept := unwrapTLS(l).(Kept); kept {
				l.Close() // may be closed already
				return nil
			}
			acceptQueued(l, dispatch, p.cfg.DrainTimeout)
			return nil
		case errors.Is(err, net.ErrClosed):
			return nil
		default:
			p.cfg.Logger.Warn("a connection was not accepted", "reason", err)
			select { // out of descriptors: some will end
			case <-time.After(acceptRetryDelay):
			case <-ctx.Done():
			}
		}
	}
}

const (
	// acceptRetryDelay is the wait after a failed accept.
	acceptRetryDelay = 20 * time.Millisecond
	// acceptQueuedTimeout bounds the accepting of those that connect while the node ends, where
	// they never stop to come.
	acceptQueuedTimeout = 500 * time.Millisecond
)

// acceptQueued takes the connections that the kernel has made, and closes the listener. To
// close it before would reset them, and the requests that they have sent. Those that wait by now
// are taken even if the node is held up, unless that lasts longer than most.
func acceptQueued(l net.Listener, dispatch func(net.Conn), timeout time.Duration) {
	defer l.Close() // may be closed already
	raw := listenerSocket(l)
	info, _ := tcpInfo(raw)
	queued, start := int(info.Unacked), time.Now() // of a listener, that is the length of its queue
	inTime := func() bool {
		took := time.Since(start)
		return took < acceptQueuedTimeout || queued > 0 && took < timeout
	}
	for inTime() && setAcceptDeadline(l, time.Now().Add(acceptQueuedTimeout)) && hasQueuedConn(raw) {
		conn, err := l.Accept()
		switch {
		case err == nil:
			queued--
			dispatch(conn)
		case errors.Is(err, os.ErrDeadlineExceeded): // interruptAccept came between, or it is over
		default: // out of descriptors: those that end now give some back
			queued = 0 // idle connections give theirs back only after this has returned
			<-time.After(acceptRetryDelay)
		}
	}
}

// interruptAccept makes the accept at hand fail, without a loss where the listener can do that.
func interruptAccept(l net.Listener) {
	if !setAcceptDeadline(l, longAgo) {
		l.Close()
	}
}

func setAcceptDeadline(l net.Listener, t time.Time) bool {
	d, ok := baseListener(l).(interface{ SetDeadline(time.Time) error })
	return ok && d.SetDeadline(t) == nil
}

// listenerSocket is the socket of a listener; nil where it has none, or is closed.
func listenerSocket(l net.Listener) syscall.RawConn {
	s, ok := baseListener(l).(syscall.Conn)
	if !ok {
		return nil
	}
	raw, err := s.SyscallConn()
	if err != nil {
		return nil
	}
	return raw
}

// hasQueuedConn says whether a connection can be accepted.
func hasQueuedConn(raw syscall.RawConn) bool {
	if raw == nil {
		return false
	}
	n := 0
	err := raw.Control(func(fd uintptr) {
		n, _ = unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, 0) // -1 or 0: there is none
	})
	return err == nil && n > 0
}

// Kept is a listener whose port stays open when it is closed: who waits there is for the next
// process.
type Kept struct{ net.Listener }

// unwrapTLS is the listener below TLS.
func unwrapTLS(l net.Listener) net.Listener {
	if t, ok := l.(*tlsListener); ok {
		return t.Listener
	}
	return l
}

// baseListener is the one that accepts.
func baseListener(l net.Listener) net.Listener {
	if k, ok := unwrapTLS(l).(Kept); ok {
		return k.Listener
	}
	return unwrapTLS(l)
}
