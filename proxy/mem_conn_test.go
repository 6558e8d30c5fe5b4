package proxy

import (
	"bytes"
	"io"
	"net"
	"os"
	"sync"
	"time"
)

// memConn is an in-memory client connection for net/http's server, with all of its input known in
// advance. It returns EOF only when the server waits for more of a message. During a request,
// net/http would treat EOF as a disconnect.
type memConn struct {
	in      bytes.Reader
	from    net.IP
	mu      sync.Mutex
	wake    chan struct{} // closed and replaced when the deadline changes
	expired bool          // the read deadline is in the past
	closed  chan struct{}
	once    sync.Once
	out     bytes.Buffer
}

func newMemConn(from net.IP, in []byte) *memConn {
	m := &memConn{from: from, wake: make(chan struct{}), closed: make(chan struct{})}
	m.in.Reset(in)
	return m
}

// Read implements net.Conn. Only net/http's background read, which detects disconnects, reads a
// single byte.
func (m *memConn) Read(b []byte) (int, error) {
	for {
		m.mu.Lock()
		expired, wake := m.expired, m.wake
		var n int
		var err error
		if !expired {
			n, err = m.in.Read(b)
		}
		m.mu.Unlock()
		switch {
		case expired:
			return 0, os.ErrDeadlineExceeded
		case n > 0 || err == nil || len(b) > 1:
			return n, err
		}
		select {
		case <-m.closed:
			return 0, net.ErrClosed
		case <-wake:
		}
	}
}

func (m *memConn) Write(b []byte) (int, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.out.Write(b)
}

func (m *memConn) Close() error {
	m.once.Do(func() { close(m.closed) })
	return nil
}

func (m *memConn) SetReadDeadline(t time.Time) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.expired = !t.IsZero() && !t.After(time.Now())
	close(m.wake)
	m.wake = make(chan struct{})
	return nil
}

func (m *memConn) SetDeadline(t time.Time) error    { return m.SetReadDeadline(t) }
func (m *memConn) SetWriteDeadline(time.Time) error { return nil }
func (m *memConn) LocalAddr() net.Addr              { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 80} }
func (m *memConn) RemoteAddr() net.Addr             { return &net.TCPAddr{IP: m.from, Port: 8} }

// awaitOutput waits until the server has closed the connection, and returns what it wrote.
func (m *memConn) awaitOutput() []byte {
	<-m.closed
	m.mu.Lock()
	defer m.mu.Unlock()
	return bytes.Clone(m.out.Bytes())
}

// memListener is a listener for memConns.
type memListener struct {
	conns chan *memConn
	done  chan struct{}
	once  sync.Once
}

func newMemListener() *memListener {
	return &memListener{conns: make(chan *memConn), done: make(chan struct{})}
}

// serve passes a client's input to the server and returns the responses.
func (l *memListener) serve(from net.IP, in []byte) ([]byte, error) {
	m := newMemConn(from, in)
	select {
	case l.conns <- m:
		return m.awaitOutput(), nil
	case <-l.done:
		return nil, io.ErrClosedPipe
	}
}

func (l *memListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.done:
		return nil, net.ErrClosed
	}
}

func (l *memListener) Close() error {
	l.once.Do(func() { close(l.done) })
	return nil
}

func (l *memListener) Addr() net.Addr { return &net.TCPAddr{} }
