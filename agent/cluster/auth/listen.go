package auth

import (
	"context"
	"fmt"
	"net"
	"net/http"

	"orch/agent/api"
	"orch/agent/cluster/consensus"
	"orch/agent/cluster/pki"
	"orch/fsm"
)

// raftLayer carries Raft traffic over mutual TLS.
type raftLayer struct {
	*pki.Listener
	auth *Manager
}

// ListenRaft opens the Raft port for cluster members. It reports failed handshakes to onReject.
func (m *Manager) ListenRaft(addr string, onReject func(net.Addr, error)) (consensus.Layer, error) {
	l, err := net.Listen("tcp", addr)
	if err != nil {
		return nil, fmt.Errorf("--raft-addr: %w; stop what uses it, or choose another address", err)
	}
	return raftLayer{pki.Listen(l, m.live.Server(false, m.checkRaft), m.conns, onReject), m}, nil
}

// Dial implements consensus.Layer.
func (l raftLayer) Dial(ctx context.Context, id, addr string) (net.Conn, error) {
	return l.auth.DialRaft(ctx, addr, id)
}

// SecureAPI wraps the API listener in TLS. It admits nodes and users, and clients without a signed
// certificate, which may only join.
func (m *Manager) SecureAPI(l net.Listener, onReject func(net.Addr, error)) net.Listener {
	return pki.Listen(l, m.live.Server(true, nil), m.conns, onReject)
}

// Identify authenticates a request against the current state, so a revocation also applies to
// connections that are already open.
func (m *Manager) Identify(r *http.Request) api.Identity {
	if r.TLS == nil {
		name, _ := r.Context().Value(socketUserKey{}).(string)
		return api.Identity{Name: name + " on " + m.id, Role: fsm.RoleAdmin}
	}

	peer, ok := pki.PeerOf(r.TLS)
	if !ok || peer.Anonymous() {
		return api.Identity{Key: peer.Key}
	}

	refused := func(err error) api.Identity { return api.Identity{Name: peer.String(), Key: peer.Key, Refused: err} }
	if err := m.live.Reverify(r.TLS); err != nil {
		return refused(fmt.Errorf("%w: %w", api.ErrForbidden, err))
	}
	if err := m.CheckRevoked(peer); err != nil {
		return refused(err)
	}

	out := api.Identity{Name: peer.String(), Key: peer.Key, Node: peer.Node}
	if peer.Node != "" {
		if err := m.checkKnownNode(peer); err != nil {
			return refused(err)
		}
	}

	if p, ok := m.state().Trust.User(peer.User); ok {
		out.Role, out.Projects = p.Role, p.Projects
	}

	return out
}
