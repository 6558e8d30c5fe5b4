package auth

import (
	"crypto/tls"
	"errors"
	"net"
	"sync"
	"time"

	"orch/agent/api"
	"orch/agent/cluster/pki"
)

// publicCloseDelay is how long connections stay open after 'api public off', so that this command
// gets its response. New requests are refused at once.
const publicCloseDelay = 2 * time.Second

// PublicAPI passes the API's connections from the proxy's HTTPS port to the API server. It is the
// proxy's Diverter.
type PublicAPI struct {
	auth  *Manager
	conns chan net.Conn
	done  chan struct{}
	once  sync.Once
}

// PublicAPI returns a diverter whose connections wait for Listen.
func (m *Manager) PublicAPI() *PublicAPI {
	return &PublicAPI{auth: m, conns: make(chan net.Conn), done: make(chan struct{})}
}

// Protocol implements proxy.Diverter.
func (p *PublicAPI) Protocol() string {
	if !p.auth.state().PublicAPI.Enabled {
		return ""
	}
	return api.PublicProtocol
}

// Take implements proxy.Diverter.
func (p *PublicAPI) Take(c net.Conn) {
	select {
	case p.conns <- c:
	case <-p.done: // the proxy outlives the API during a handover
		c.Close()
	}
}

// Listen returns the connections of users, with the limits of the API port. The handshake does not
// confirm the protocol, because net/http closes a connection that has negotiated an unknown one.
func (p *PublicAPI) Listen(onReject func(net.Addr, error)) net.Listener {
	m := p.auth
	secure := pki.Listen(divertedListener{p}, m.live.Server(false, m.checkPublic), m.conns, onReject)
	return api.PublicListener{Listener: userListener{secure, m}}
}

// userListener lets a revoked user stay only long enough to be told so. Their connections count
// against no limit, and a leaked bundle can reach this port from anywhere.
type userListener struct {
	net.Listener
	auth *Manager
}

func (l userListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if secure, ok := c.(*tls.Conn); ok {
		if peer, _ := pki.PeerOf(new(secure.ConnectionState())); l.auth.CheckRevoked(peer) != nil {
			time.AfterFunc(publicCloseDelay, func() {
				if l.auth.CheckRevoked(peer) != nil { // this node may not have seen a new grant yet
					secure.NetConn().Close()
				}
			})
		}
	}
	return c, err
}

func (m *Manager) checkPublic(peer pki.Identity) error {
	switch {
	case peer.User == "":
		return errors.New("the HTTPS port serves the API only to users")
	case !m.state().PublicAPI.Enabled && !m.wasPublic.Load():
		return errors.New("the API on the HTTPS port is off")
	}
	return nil
}

type divertedListener struct{ *PublicAPI }

func (l divertedListener) Addr() net.Addr { return &net.TCPAddr{} }

func (l divertedListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.done:
		return nil, net.ErrClosed
	}
}

func (l divertedListener) Close() error {
	l.once.Do(func() { close(l.done) })
	return nil
}
