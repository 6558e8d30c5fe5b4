package proxy

import (
	"context"
	"errors"
	"net"
	"os"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// connect opens a connection to a row. A local shortage of file descriptors or ports is not blamed
// on the row.
func (p *Proxy) connect(ctx context.Context, network, addr string) (net.Conn, error) {
	c, err := p.openSocket(ctx, network, addr)
	if err != nil {
		return nil, p.dialError(ctx, network, err)
	}
	return c, nil
}

func (p *Proxy) dialError(ctx context.Context, network string, err error) error {
	for _, shortage := range [...]error{syscall.EMFILE, syscall.ENFILE, syscall.ENOBUFS, syscall.EADDRNOTAVAIL} {
		if errors.Is(err, shortage) {
			return errNodeResources
		}
	}
	var timeout net.Error
	if errors.As(err, &timeout) && timeout.Timeout() && ctx.Err() == nil {
		p.metrics.countLimit(limitDial)
		err = &net.OpError{Op: "dial", Net: network, Err: errDialTimeout} // distinguishes this from a response timeout
	}
	return err
}

var errDialTimeout = errors.New("connection attempt timed out")

// openSocket gives up after DialTimeout, unless the kernel has connected by then. A node that is short of CPU
// time notices that late, and a plain timeout would discard the connection and blame the row.
func (p *Proxy) openSocket(ctx context.Context, network, addr string) (conn net.Conn, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	var socket atomic.Pointer[syscall.RawConn]
	d := p.dialer
	d.Timeout = 0
	d.Control = func(_, _ string, raw syscall.RawConn) error {
		socket.Store(&raw)
		return nil
	}

	timeout := time.AfterFunc(p.cfg.DialTimeout, func() {
		if raw := socket.Load(); raw == nil || !isEstablished(*raw) {
			cancel(os.ErrDeadlineExceeded)
		}
	})
	defer timeout.Stop()

	if p.cfg.Dial != nil {
		conn, err = p.cfg.Dial(ctx, d, network, addr)
	} else {
		conn, err = d.DialContext(ctx, network, addr)
	}
	if errors.Is(err, context.Canceled) && context.Cause(ctx) == os.ErrDeadlineExceeded {
		return nil, os.ErrDeadlineExceeded
	}
	return conn, err
}

func isEstablished(socket syscall.RawConn) bool {
	info, ok := tcpInfo(socket)
	return ok && info.State == unix.BPF_TCP_ESTABLISHED
}
