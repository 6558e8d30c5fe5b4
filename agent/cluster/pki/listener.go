package pki

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"slices"
	"sync"
	"time"
)

// Listener returns connections that have completed the TLS handshake. Handshakes run concurrently,
// so a stalled peer does not block the others.
type Listener struct {
	net.Listener
	config   *tls.Config
	conns    *Conns
	onReject func(from net.Addr, err error)

	ready   chan *tls.Conn
	stopped chan struct{}
	stop    context.CancelFunc
	err     error // returned by Accept once the listener has stopped

	mu      sync.Mutex
	pending []*Conn // oldest first
	wg      sync.WaitGroup
}

// Listen starts accepting connections from l. Close stops that and closes l. If onReject is not
// nil, it is called for each failed handshake and must not block.
func Listen(l net.Listener, config *tls.Config, conns *Conns, onReject func(from net.Addr, err error)) *Listener {
	ctx, stop := context.WithCancel(context.Background())
	out := &Listener{
		Listener: l, config: config, conns: conns, onReject: onReject, stop: stop,
		ready: make(chan *tls.Conn), stopped: make(chan struct{}),
	}
	go out.acceptLoop(ctx)
	return out
}

// acceptRetryDelay is the delay after a failed accept, which usually means that file descriptors
// have run out.
const acceptRetryDelay = 50 * time.Millisecond

func (l *Listener) acceptLoop(ctx context.Context) {
	defer close(l.stopped)
	defer l.wg.Wait()
	defer l.closePending()

	for {
		raw, err := l.Listener.Accept()
		if errors.Is(err, net.ErrClosed) || ctx.Err() != nil {
			l.err = net.ErrClosed
			if err == nil {
				raw.Close()
			}
			return
		}
		if err != nil {
			select {
			case <-ctx.Done():
			case <-time.After(acceptRetryDelay):
			}
			continue
		}

		c := &Conn{Conn: raw, conns: l.conns}
		l.addPending(c)
		l.wg.Go(func() { l.handshake(ctx, c) })
	}
}

// addPending tracks a handshake, and drops the oldest one if there are too many.
func (l *Listener) addPending(c *Conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.pending) >= MaxHandshakes {
		l.pending[0].Close()
		l.pending = l.pending[1:]
	}
	l.pending = append(l.pending, c)
}

func (l *Listener) removePending(c *Conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.pending = slices.DeleteFunc(l.pending, func(p *Conn) bool { return p == c })
}

// closePending aborts all handshakes in progress.
func (l *Listener) closePending() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, c := range l.pending {
		c.Close()
	}
}

func (l *Listener) handshake(ctx context.Context, c *Conn) {
	t := tls.Server(c, l.config)
	handshakeCtx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	err := t.HandshakeContext(handshakeCtx)

	cancel()
	l.removePending(c)
	if err == nil {
		l.conns.add(c, t, l.config)
		err = c.reverify() // the cluster state may have just changed
	}
	if err != nil {
		c.Close()
		if l.onReject != nil {
			l.onReject(c.RemoteAddr(), err)
		}
		return
	}

	select {
	case l.ready <- t:
	case <-ctx.Done():
		c.Close()
	}
}

// Accept returns the next connection that has completed its handshake, as a *tls.Conn.
func (l *Listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.ready:
		return c, nil
	case <-l.stopped:
		return nil, l.err
	}
}

// Close closes the listener and waits for all handshakes to stop.
func (l *Listener) Close() error {
	l.stop()
	err := l.Listener.Close()
	<-l.stopped
	return err
}
