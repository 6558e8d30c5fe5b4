package auth

import (
	"errors"
	"net"
	"sync"
	"time"

	"orch/agent/api"
	"orch/agent/pki"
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
	return api.PublicListener{Listener: pki.Listen(divertedListener{p}, m.live.Server(false, m.checkPublic), m.conns, onReject)}
}

func (m *Manager) checkPublic(peer pki.Identity) error {
	switch {
	case peer.Person == "":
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
