package agent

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
	"orch/agent/pki"
	"orch/fsm"
)

// Manager is what this node knows others by, and is known by: its keys, kept in step with
// the table, and the check of whoever connects.
type Manager struct {
	id     string // of this node
	dir    *Dir
	state  func() *fsm.State
	log    *slog.Logger
	live   pki.Live
	conns  *pki.Conns
	jitter float64 // spreads renewals over the nodes
	// KnownNodes are the nodes of the table or, until there is one, of the admission.
	KnownNodes func() []fsm.Node
	leader     atomic.Pointer[func() string] // whom Raft follows; nil until Raft runs

	unsaved bool // credentials in use are not on disk; keepUp's alone

	mu            sync.Mutex
	clusterSecret []byte   // key of the cluster; nil until this node is in one
	gossip        [][]byte // keys of gossip
	syncedIndex   uint64   // Trust.Index that this node uses
	syncErr       error    // why it does not follow
	failingSince  time.Time
}

func NewManager(id string, f *Dir, state func() *fsm.State, log *slog.Logger) *Manager {
	known := func() []fsm.Node { return state().Nodes }
	return &Manager{id: id, dir: f, state: state, KnownNodes: known, log: log, conns: pki.NewConns(), jitter: rand.Float64()}
}

// Load reads the keys of a member.
func (t *Manager) Load(member Identity) error {
	hint := func(err error) error {
		return fmt.Errorf("%w: the keys of %s are not complete: %w; restore them from a backup of this node, or run 'orchctl remove %s' on another node, move the folder away and join anew",
			ErrFolder, t.dir.Path, err, member.NodeID)
	}
	c, err := t.dir.Credentials(member.ClusterID)
	if err != nil {
		return hint(err)
	}
	if id, err := c.Identity(); err != nil || id.Node != member.NodeID || id.Cluster != member.ClusterID {
		return hint(fmt.Errorf("%s is of %s in cluster %s", CertFile, id, id.Cluster))
	}
	key, err := t.dir.ClusterKey(false)
	if err != nil {
		return hint(err)
	}
	gossip, err := t.dir.GossipKeys()
	if err != nil {
		return hint(err)
	}
	t.SetCredentials(c, key, gossip)
	return nil
}

func (t *Manager) SetCredentials(c *pki.Credentials, cluster []byte, gossip [][]byte) {
	t.live.Set(c)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.clusterSecret, t.gossip = cluster, gossip
}

// KeyDigest is the digest of this node's public key, empty until it has a certificate.
func (t *Manager) KeyDigest() string {
	c := t.live.Get()
	if c == nil {
		return ""
	}
	id, err := c.Identity()
	if err != nil {
		return ""
	}
	return id.Key
}

func (t *Manager) ClusterKey() []byte {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.clusterSecret
}

func (t *Manager) GossipKeys() [][]byte {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.gossip
}

// CheckRevoked says why one whose certificate is in order is shut out all the same.
func (t *Manager) CheckRevoked(peer pki.Identity) error {
	v := t.state()
	if peer.Person != "" {
		if p, ok := v.Trust.Person(peer.Person); !ok || p.Key != peer.Key {
			return fmt.Errorf("%w: %s has no grant, or a newer one: an admin makes a new bundle with 'orchctl grant %s --role ROLE'", api.ErrRemoved, peer.Person, peer.Person)
		}
		return nil
	}
	r, gone := v.Trust.Revocation(peer.Key)
	n, ok := v.Node(peer.Node)
	switch {
	case gone && r.Left && !r.Lost:
		return fmt.Errorf("%w: node %s was told to leave, and has left: it may join anew with an empty data folder", api.ErrRemoved, peer.Node)
	case gone && r.Left, !gone && ok && n.Key == peer.Key && n.Status == fsm.NodeLeft:
		return fmt.Errorf("node %s %w: stop orchd there, move its data folder away and join anew", peer.Node, api.ErrLeft)
	case gone:
		return fmt.Errorf("%w: node %s was removed from this cluster, its key with it: it may join anew with an empty data folder", api.ErrRemoved, peer.Node)
	}
	return nil
}

// checkKnownNode refuses a node that the table does not have with that key. It may have been let
// in while this node was away; then the table will say so when it has caught up.
func (t *Manager) checkKnownNode(peer pki.Identity) error {
	for _, n := range t.KnownNodes() {
		if n.ID == peer.Node && n.Key == peer.Key {
			return nil
		}
	}
	return fmt.Errorf("%w: node %s with that key is not in the table of node %s, or not yet", api.ErrForbidden, peer.Node, t.id)
}

// checkNode lets nodes in and nobody else.
func (t *Manager) checkNode(peer pki.Identity) error {
	if peer.Node == "" {
		return fmt.Errorf("%s is not a node", peer)
	}
	return t.CheckRevoked(peer)
}

// checkMember lets in the nodes of the table.
func (t *Manager) checkMember(peer pki.Identity) error {
	if err := t.checkNode(peer); err != nil {
		return err
	}
	return t.checkKnownNode(peer)
}

// checkRaft lets in the nodes of the table and, while this node follows none of them, any
// other that has not been shut out: who leads now may have joined while this node was
// away, and the table comes from the leader.
func (t *Manager) checkRaft(peer pki.Identity) error {
	err := t.checkMember(peer)
	if errors.Is(err, api.ErrForbidden) && !t.hasKnownLeader() {
		return nil
	}
	return err
}

// hasKnownLeader says whether this node leads, or hears from a leader that its table has.
func (t *Manager) hasKnownLeader() bool {
	f := t.leader.Load()
	if f == nil {
		return false
	}
	id := (*f)()
	n, ok := t.state().Node(id)
	c := t.live.Get()
	return ok && c != nil && (id == t.id || t.conns.Up(pki.Identity{Cluster: c.Cluster, Node: id, Key: n.Key}))
}

// Dial connects to a node of the table; expected is its ID, or empty for whichever.
func (t *Manager) Dial(ctx context.Context, addr, expected string) (net.Conn, error) {
	return t.conns.Dial(ctx, addr, t.live.Client(expected, t.checkMember))
}

// DialRaft connects to a node that Raft's configuration has. The table may be behind that:
// a new leader has to reach the others before it knows that they are in it.
func (t *Manager) DialRaft(ctx context.Context, addr, expected string) (net.Conn, error) {
	return t.conns.Dial(ctx, addr, t.live.Client(expected, t.checkNode))
}

// Sign makes a certificate with the CA that signs. A person's is of the newest CA: nobody
// makes it anew, and one of the old CA would end with the exchange that is under way.
func (t *Manager) Sign(v *fsm.State, peer pki.Identity, public any, ttl time.Duration) (*x509.Certificate, error) {
	signer := v.Trust.Signer
	if n := len(v.Trust.Authorities); peer.Person != "" && n > 0 {
		signer = v.Trust.Authorities[n-1].Digest
	}
	a, ok := v.Trust.Authority(signer)
	if !ok {
		return nil, errors.New("this node does not know the cluster's CA yet; try again when it has caught up")
	}
	ca, err := t.openCA(a)
	if err != nil {
		return nil, err
	}
	return ca.Sign(peer, public, time.Now(), ttl)
}

func (t *Manager) openCA(a fsm.Authority) (*pki.CA, error) {
	cert, err := x509.ParseCertificate(a.Cert)
	if err != nil {
		return nil, fmt.Errorf("CA in the table: %w", err)
	}
	key, err := pki.Open(t.ClusterKey(), caPurpose(a.Digest), a.Key)
	if err != nil {
		return nil, fmt.Errorf("%w: is %s that of this cluster? copy it from another node, mode 0600, and start orchd again", err, ClusterKeyFile)
	}
	return pki.OpenCA(cert, key)
}

// What sealed values are for; each opens for nothing else.
func caPurpose(digest string) string    { return "ca " + digest }
func TokenPurpose(digest string) string { return "token " + digest }
func gossipPurpose(id string) string    { return "gossip " + id }

// Authorities are the CAs of the table.
func Authorities(v *fsm.State) ([]*x509.Certificate, error) {
	var out []*x509.Certificate
	for _, a := range v.Trust.Authorities {
		c, err := x509.ParseCertificate(a.Cert)
		if err != nil {
			return nil, fmt.Errorf("CA in the table: %w", err)
		}
		out = append(out, c)
	}
	return out, nil
}

// UnsealGossipKeys opens the gossip keys of the table.
func (t *Manager) UnsealGossipKeys(v *fsm.State) ([][]byte, error) {
	var keys [][]byte
	for _, k := range v.Trust.Gossip {
		key, err := pki.Open(t.ClusterKey(), gossipPurpose(k.ID), k.Key)
		if err != nil {
			return nil, err
		}
		keys = append(keys, key)
	}
	return keys, nil
}

// SyncStatus says how far this node follows, and what hinders it.
func (t *Manager) SyncStatus() (followed uint64, since time.Time, syncErr error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.syncedIndex, t.failingSince, t.syncErr
}
