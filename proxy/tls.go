package proxy

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Secure makes a listener of l that speaks TLS with the certificates of the proxy that it is
// given to, and with that in two PEM files, which are read again when they change. They are
// read now: what is wrong with them is said at the start. Both may be empty.
func Secure(l net.Listener, certFile, keyFile string) (net.Listener, error) {
	t := &tlsListener{Listener: l, config: &tls.Config{MinVersion: tls.VersionTLS12, NextProtos: []string{"h2", "http/1.1"}}}
	if certFile == "" && keyFile == "" {
		return t, nil
	}
	t.files = &certFiles{certFile: certFile, keyFile: keyFile}
	t.config.GetCertificate = func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return t.files.get() } // until a proxy has it
	if _, err := t.files.get(); err != nil {
		return nil, err
	}
	return t, nil
}

// Listen opens a public port. What every connection of it needs of the kernel is set on
// the listener, from which connections inherit it: that spares system calls for each.
func Listen(ctx context.Context, addr string) (net.Listener, error) {
	c := net.ListenConfig{KeepAlive: -1, Control: func(_, _ string, raw syscall.RawConn) (err error) {
		if cerr := raw.Control(func(fd uintptr) { err = enableKeepAlive(int(fd)) }); cerr != nil {
			return cerr
		}
		return err
	}}
	return c.Listen(ctx, "tcp", addr)
}

// enableKeepAlive makes the kernel ask after peers that are silent: one that has vanished is
// found after 15 + 9 × 15 s.
func enableKeepAlive(fd int) error {
	return errors.Join(
		unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_KEEPALIVE, 1),
		unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_KEEPIDLE, 15),
		unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_KEEPINTVL, 15),
		unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_KEEPCNT, 9),
	)
}

type tlsListener struct {
	net.Listener
	config *tls.Config
	files  *certFiles // nil where there are none
}

// Accept returns a connection whose handshake is still to come.
func (l *tlsListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	tracked := newTrackedConn(c)
	return &tlsConn{tls.Server(tracked, l.config), tracked}, nil
}

type tlsConn struct {
	*tls.Conn
	tracked *trackedConn
}

// rejectConn closes a connection that is one too many, and says so where that costs nothing.
func rejectConn(conn net.Conn) {
	if raw := rawSocket(conn); raw != nil {
		full := errTooManyConns.append(nil, nil, true)
		if err := raw.Control(func(fd uintptr) { send(fd, full, 0) }); err == nil {
			conn.(*net.TCPConn).CloseWrite() // the close follows at once
		}
	}
	conn.Close()
}

// certFiles is a pair of files, read again when one has changed.
type certFiles struct {
	certFile, keyFile string

	mu        sync.Mutex
	pair      *tls.Certificate
	checkedAt time.Time
	modTimes  [2]time.Time
}

// certReloadInterval bounds how often the files are looked at.
const certReloadInterval = time.Second

// get returns the newest pair; a pair that does not fit, as in the middle of a change,
// leaves the last one in force.
func (c *certFiles) get() (*tls.Certificate, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.pair != nil && time.Since(c.checkedAt) < certReloadInterval {
		return c.pair, nil
	}
	c.checkedAt = time.Now()
	var modTimes [2]time.Time
	for i, f := range [2]string{c.certFile, c.keyFile} {
		if st, err := os.Stat(f); err == nil {
			modTimes[i] = st.ModTime()
		}
	}
	if c.pair != nil && modTimes == c.modTimes {
		return c.pair, nil
	}
	pair, err := tls.LoadX509KeyPair(c.certFile, c.keyFile)
	switch {
	case err == nil:
		c.pair, c.modTimes = &pair, modTimes
	case c.pair == nil:
		return nil, fmt.Errorf("read certificate %s and key %s: %w; give a PEM certificate and the key that belongs to it", c.certFile, c.keyFile, err)
	}
	return c.pair, nil
}
