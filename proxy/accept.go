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

// accept serves the connections of a listener until ctx ends, and those that wait in its
// queue by then. Connections that speak HTTP/2 are handed over. last is called when no
// other connection will come.
func (p *Proxy) accept(ctx, cut context.Context, l net.Listener, inside string, http2 *handover, last func()) error {
	serving := newCrew(func(conn net.Conn) {
		defer p.metrics.conns.Add(-1)
		p.converse(cut, conn, inside, http2)
	})
	defer serving.dismiss()
	defer last()
	take := func(conn net.Conn) {
		p.metrics.accepted.Add(1)
		if int(p.metrics.conns.Add(1)) > p.cfg.MaxConns {
			p.metrics.conns.Add(-1)
			p.metrics.met(limitConns)
			turnAway(conn)
			return
		}
		serving.take(conn)
	}
	for {
		conn, err := l.Accept()
		switch {
		case err == nil:
			take(conn)
		case ctx.Err() != nil:
			if _, kept := under(l).(Kept); kept {
				l.Close() // may be closed already
				return nil
			}
			acceptRest(l, take, p.cfg.DrainTimeout)
			return nil
		case errors.Is(err, net.ErrClosed):
			return nil
		default:
			p.cfg.Logger.Warn("a connection was not accepted", "reason", err)
			select { // out of descriptors: some will end
			case <-time.After(acceptPause):
			case <-ctx.Done():
			}
		}
	}
}

const (
	// acceptPause is the wait after a failed accept.
	acceptPause = 20 * time.Millisecond
	// acceptRestTime bounds the accepting of those that connect while the node ends, where
	// they never stop to come.
	acceptRestTime = 500 * time.Millisecond
)

// acceptRest takes the connections that the kernel has made, and closes the listener. To
// close it before would reset them, and the requests that they have sent. Those that wait by now
// are taken even if the node is held up, unless that lasts longer than most.
func acceptRest(l net.Listener, take func(net.Conn), most time.Duration) {
	defer l.Close() // may be closed already
	raw := listening(l)
	info, _ := tcpInfo(raw)
	owed, began := int(info.Unacked), time.Now() // of a listener, that is the length of its queue
	inTime := func() bool {
		took := time.Since(began)
		return took < acceptRestTime || owed > 0 && took < most
	}
	for inTime() && acceptUntil(l, time.Now().Add(acceptRestTime)) && oneWaits(raw) {
		conn, err := l.Accept()
		switch {
		case err == nil:
			owed--
			take(conn)
		case errors.Is(err, os.ErrDeadlineExceeded): // endAccept came between, or it is over
		default: // out of descriptors: those that end now give some back
			owed = 0 // idle connections give theirs back only after this has returned
			<-time.After(acceptPause)
		}
	}
}

// endAccept makes the accept at hand fail, without a loss where the listener can do that.
func endAccept(l net.Listener) {
	if !acceptUntil(l, longAgo) {
		l.Close()
	}
}

func acceptUntil(l net.Listener, t time.Time) bool {
	d, ok := plain(l).(interface{ SetDeadline(time.Time) error })
	return ok && d.SetDeadline(t) == nil
}

// listening is the socket of a listener; nil where it has none, or is closed.
func listening(l net.Listener) syscall.RawConn {
	s, ok := plain(l).(syscall.Conn)
	if !ok {
		return nil
	}
	raw, err := s.SyscallConn()
	if err != nil {
		return nil
	}
	return raw
}

// oneWaits says whether a connection can be accepted.
func oneWaits(raw syscall.RawConn) bool {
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

// under is the listener below TLS.
func under(l net.Listener) net.Listener {
	if t, ok := l.(*tlsListener); ok {
		return t.Listener
	}
	return l
}

// plain is the one that accepts.
func plain(l net.Listener) net.Listener {
	if k, ok := under(l).(Kept); ok {
		return k.Listener
	}
	return under(l)
}
