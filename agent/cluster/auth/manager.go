// Package auth authenticates nodes and users. It holds this node's TLS credentials and keys, renews
// and rotates them as the replicated state directs, and checks every connection and request against
// the current state, so that a revocation takes effect at once. It proposes no commands.
package auth

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"orch/agent/api"
	"orch/agent/cluster/datadir"
	"orch/agent/cluster/pki"
	"orch/fsm"
)

// Manager holds this node's TLS credentials and keys, keeps them in sync with the state, and
// authenticates peers and users.
type Manager struct {
	id     string // of this node
	dir    *datadir.Dir
	state  func() *fsm.State
	log    *slog.Logger
	live   pki.Live
	conns  *pki.Conns
	jitter float64 // spreads renewals over the nodes
	// KnownNodes returns the cluster's members. It defaults to the nodes in the state.
	KnownNodes func() []fsm.Node
	leader     atomic.Pointer[func() string] // returns the Raft leader; nil until Raft runs

	wasPublic atomic.Bool // the API on the HTTPS port is on, or was within publicCloseDelay

	unsaved bool // the credentials in use are not on disk; used by syncKeys only

	mu            sync.Mutex
	clusterSecret []byte // the cluster key; nil until the node is in a cluster
	gossip        [][]byte
	syncedIndex   uint64 // the Trust.Index whose keys are in use
	syncErr       error  // why the last sync failed
	failingSince  time.Time
}

// NewManager returns a Manager without credentials. state returns the current state.
func NewManager(id string, dir *datadir.Dir, state func() *fsm.State, log *slog.Logger) *Manager {
	known := func() []fsm.Node { return state().Nodes }
	return &Manager{id: id, dir: dir, state: state, KnownNodes: known, log: log, conns: pki.NewConns(), jitter: rand.Float64()}
}

// Load reads a member's credentials and keys from the data directory.
func (m *Manager) Load(member datadir.Identity) error {
	hint := func(err error) error {
		return fmt.Errorf("%w: the keys in %s are incomplete: %w; restore them from a backup of this node, or run 'orchctl node rm %s' on another node, move the directory away and join again",
			datadir.ErrUnusable, m.dir.Path, err, member.NodeID)
	}

	c, err := m.dir.Credentials(member.ClusterID)
	if err != nil {
		return hint(err)
	}
	if id, err := c.Identity(); err != nil || id.Node != member.NodeID || id.Cluster != member.ClusterID {
		return hint(fmt.Errorf("%s belongs to %s in cluster %s", datadir.CertFile, id, id.Cluster))
	}

	key, err := m.dir.ClusterKey(false)
	if err != nil {
		return hint(err)
	}

	gossip, err := m.dir.GossipKeys()
	if err != nil {
		return hint(err)
	}

	m.SetCredentials(c, key, gossip)
	return nil
}

// SetCredentials starts using a certificate, a cluster key and gossip keys.
func (m *Manager) SetCredentials(c *pki.Credentials, clusterKey []byte, gossip [][]byte) {
	m.live.Set(c)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.clusterSecret, m.gossip = clusterKey, gossip
}

// SetClusterKey sets the cluster key before the node has credentials, so that it can sign its own.
func (m *Manager) SetClusterKey(key []byte) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.clusterSecret = key
}

// SetLeaderSource sets the function that returns the ID of the Raft leader.
func (m *Manager) SetLeaderSource(leader func() string) { m.leader.Store(&leader) }

// Credentials returns the credentials in use, or nil until the node is in a cluster.
func (m *Manager) Credentials() *pki.Credentials { return m.live.Get() }

// RenewAt returns when this node renews a certificate.
func (m *Manager) RenewAt(cert *x509.Certificate) time.Time { return pki.RenewAt(cert, m.jitter) }

// KeyDigest returns the digest of this node's public key, or "" until it has a certificate.
func (m *Manager) KeyDigest() string {
	c := m.live.Get()
	if c == nil {
		return ""
	}
	id, err := c.Identity()
	if err != nil {
		return ""
	}
	return id.Key
}

// ClusterKey returns the key that seals secrets, or nil until the node is in a cluster.
func (m *Manager) ClusterKey() []byte {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.clusterSecret
}

// GossipKeys returns the gossip keys in use.
func (m *Manager) GossipKeys() [][]byte {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.gossip
}

// CheckRevoked returns an error if the holder of a valid certificate has lost access.
func (m *Manager) CheckRevoked(peer pki.Identity) error {
	v := m.state()
	if peer.User != "" {
		if p, ok := v.Trust.User(peer.User); !ok || p.Key != peer.Key {
			return fmt.Errorf("%w: %s has no access, or a newer bundle was issued: ask an admin to run 'orchctl grant %s --role ROLE', with --project if the user was limited to projects",
				api.ErrRemoved, peer.User, peer.User)
		}
		return nil
	}

	r, revoked := v.Trust.Revocation(peer.Key)
	n, ok := v.Node(peer.Node)
	switch {
	case revoked && r.Left && !r.Lost:
		return fmt.Errorf("%w: node %s was asked to leave and has left: it can join again with an empty data directory",
			api.ErrRemoved, peer.Node)
	case revoked && r.Left, !revoked && ok && n.Key == peer.Key && n.Status == fsm.NodeLeft:
		return fmt.Errorf("node %s %w: stop orchd there, move its data directory away and join again", peer.Node, api.ErrLeft)
	case revoked:
		return fmt.Errorf("%w: node %s was removed from this cluster and its key was revoked: it can join again with an empty data directory",
			api.ErrRemoved, peer.Node)
	}

	return nil
}

// checkKnownNode rejects a node that is not in the state with that key. If it joined while this
// node was down, it is accepted once the state has caught up.
func (m *Manager) checkKnownNode(peer pki.Identity) error {
	for _, n := range m.KnownNodes() {
		if n.ID == peer.Node && n.Key == peer.Key {
			return nil
		}
	}
	return fmt.Errorf("%w: node %s with that key is not, or not yet, known to node %s", api.ErrForbidden, peer.Node, m.id)
}

// checkNode accepts any node that is not revoked, and rejects users.
func (m *Manager) checkNode(peer pki.Identity) error {
	if peer.Node == "" {
		return fmt.Errorf("%s is not a node", peer)
	}
	return m.CheckRevoked(peer)
}

// checkMember accepts the nodes in the state.
func (m *Manager) checkMember(peer pki.Identity) error {
	if err := m.checkNode(peer); err != nil {
		return err
	}
	return m.checkKnownNode(peer)
}

// checkRaft accepts the nodes in the state. While this node follows none of them, it also accepts
// any other node that is not revoked: the leader may have joined while this node was down, and only
// the leader can update the state.
func (m *Manager) checkRaft(peer pki.Identity) error {
	err := m.checkMember(peer)
	if errors.Is(err, api.ErrForbidden) && !m.hasKnownLeader() {
		return nil
	}
	return err
}

// hasKnownLeader reports whether this node is the leader, or is connected to a leader that is in
// its state.
func (m *Manager) hasKnownLeader() bool {
	f := m.leader.Load()
	if f == nil {
		return false
	}
	id := (*f)()
	n, ok := m.state().Node(id)
	c := m.live.Get()
	return ok && c != nil && (id == m.id || m.conns.Connected(pki.Identity{Cluster: c.Cluster, Node: id, Key: n.Key}))
}

// Dial connects to a node in the state. expected is its ID, or "" for any.
func (m *Manager) Dial(ctx context.Context, addr, expected string) (net.Conn, error) {
	return m.conns.Dial(ctx, addr, m.live.Client(expected, m.checkMember))
}

// DialRaft connects to a node in the Raft configuration, which may be ahead of the state: a new
// leader must reach the others before it has applied their records.
func (m *Manager) DialRaft(ctx context.Context, addr, expected string) (net.Conn, error) {
	return m.conns.Dial(ctx, addr, m.live.Client(expected, m.checkNode))
}

// Sign issues a certificate from the signing CA. A user's certificate comes from the newest CA
// instead, because it is never renewed and the rotation in progress would invalidate it.
func (m *Manager) Sign(v *fsm.State, peer pki.Identity, public any, ttl time.Duration) (*x509.Certificate, error) {
	signer := v.Trust.Signer
	if n := len(v.Trust.Authorities); peer.User != "" && n > 0 {
		signer = v.Trust.Authorities[n-1].Digest
	}
	a, ok := v.Trust.Authority(signer)
	if !ok {
		return nil, errors.New("this node does not know the cluster's CA yet; try again when it has caught up")
	}
	ca, err := m.openCA(a)
	if err != nil {
		return nil, err
	}
	return ca.Sign(peer, public, time.Now(), ttl)
}

func (m *Manager) openCA(a fsm.Authority) (*pki.CA, error) {
	cert, err := x509.ParseCertificate(a.Cert)
	if err != nil {
		return nil, fmt.Errorf("parse the cluster CA: %w", err)
	}
	key, err := pki.Open(m.ClusterKey(), caPurpose(a.Digest), a.Key)
	if err != nil {
		return nil, fmt.Errorf("%w: check that %s belongs to this cluster: copy it from another node, with mode 0600, and restart orchd",
			err, datadir.ClusterKeyFile)
	}
	return pki.OpenCA(cert, key)
}

// caPurpose, TokenPurpose and gossipPurpose name the purposes of sealed values. A value can be
// decrypted only for the purpose that it was sealed for.
func caPurpose(digest string) string    { return "ca " + digest }
func TokenPurpose(digest string) string { return "token " + digest }
func gossipPurpose(id string) string    { return "gossip " + id }

// Authorities returns the CA certificates in the state.
func Authorities(v *fsm.State) ([]*x509.Certificate, error) {
	var out []*x509.Certificate
	for _, a := range v.Trust.Authorities {
		c, err := x509.ParseCertificate(a.Cert)
		if err != nil {
			return nil, fmt.Errorf("parse the cluster CA: %w", err)
		}
		out = append(out, c)
	}
	return out, nil
}

// UnsealGossipKeys decrypts the gossip keys in the state.
func (m *Manager) UnsealGossipKeys(v *fsm.State) ([][]byte, error) {
	var keys [][]byte
	for _, k := range v.Trust.Gossip {
		key, err := pki.Open(m.ClusterKey(), gossipPurpose(k.ID), k.Key)
		if err != nil {
			return nil, err
		}
		keys = append(keys, key)
	}
	return keys, nil
}

// SyncStatus returns the Trust.Index whose keys are in use and, if syncing fails, since when and
// why.
func (m *Manager) SyncStatus() (index uint64, since time.Time, syncErr error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.syncedIndex, m.failingSince, m.syncErr
}
