package fsm

import (
	"fmt"
	"slices"
	"time"
)

// Admit admits a node with a join token, before it gets its certificate. It is idempotent: a node
// that is already a member with the same key does not use up the token.
type Admit struct {
	Node  Node   `json:"node"`
	Token string `json:"token"` // digest of its secret
}

// PutToken replaces the cluster's join token.
type PutToken struct {
	Token JoinToken `json:"token"` // without Since
	By    string    `json:"by,omitempty"`
}

// AddAuthority trusts an additional CA, which does not sign yet.
type AddAuthority struct {
	Seen      uint64    `json:"seen"` // Trust.Index
	Authority Authority `json:"authority"`
	By        string    `json:"by,omitempty"`
}

// SetSigner makes a trusted CA the signing CA.
type SetSigner struct {
	Seen   uint64 `json:"seen"`
	Digest string `json:"digest"`
}

// DropAuthority stops trusting a CA. It must not be the signing CA.
type DropAuthority struct {
	Seen   uint64 `json:"seen"`
	Digest string `json:"digest"`
}

// SetGossipKeys replaces the gossip keys. The first is used for encryption.
type SetGossipKeys struct {
	Seen   uint64      `json:"seen"`
	Keys   []GossipKey `json:"keys"`
	Reason string      `json:"reason,omitempty"`
	By     string      `json:"by,omitempty"`
}

func (Admit) Kind() Kind         { return KindAdmit }
func (PutToken) Kind() Kind      { return KindPutToken }
func (AddAuthority) Kind() Kind  { return KindAddAuthority }
func (SetSigner) Kind() Kind     { return KindSetSigner }
func (DropAuthority) Kind() Kind { return KindDropAuthority }
func (SetGossipKeys) Kind() Kind { return KindSetGossipKeys }

func (p PutToken) author() string      { return p.By }
func (aa AddAuthority) author() string { return aa.By }
func (k SetGossipKeys) author() string { return k.By }

// initTrust sets up the CA, gossip key and join token of a new cluster.
func (c InitCluster) initTrust(d *draft) {
	if c.Authority == nil {
		return // written by a cluster without authentication
	}

	t := &d.Trust
	a := *c.Authority
	a.Since = d.Stamp
	t.Authorities = []Authority{a}
	t.Signer = a.Digest
	t.Index = d.index

	if c.Gossip != nil {
		k := *c.Gossip
		k.Since = d.Stamp
		t.Gossip = []GossipKey{k}
	}

	if c.Token != nil {
		t.Token = *c.Token
		t.Token.Since = d.Stamp
	}
}

func (a Admit) apply(d *draft) (any, error) {
	n := a.Node
	if err := d.Trust.CheckAdmission(&d.State, n.ID, n.Key, a.Token, d.Stamp); err != nil {
		return nil, err
	}
	if old, known := d.Node(n.ID); !known || !old.isMemberWithKey(n.Key) {
		d.Trust.Token.Uses--
	}
	return PutNode{Node: n}.apply(d)
}

// isMemberWithKey reports whether the node is a member with that key, which means that it is
// rejoining.
func (n Node) isMemberWithKey(key string) bool { return n.Status != NodeLeft && n.Key == key }

// CheckAdmission returns why a node with that key may not join at now (ms), or nil. token is the
// digest of the join token. A rejoining node needs no token, because its key identifies it.
func (t Trust) CheckAdmission(s *State, id, key, token string, now int64) error {
	old, known := s.Node(id)
	switch {
	case key == "":
		return fmt.Errorf("%w: node %s presented no key", ErrOutOfRange, id)
	case t.IsRevoked(key):
		return fmt.Errorf("%w: this key belonged to node %s, which has left or was removed: start with an empty data directory to generate a new key",
			ErrRefused, id)
	case known && old.isMemberWithKey(key):
		return nil
	case t.Token.Digest == "" || t.Token.Digest != token:
		return fmt.Errorf("%w: invalid join token: run 'orchctl token show' on a cluster node to get the current one", ErrRefused)
	case now > t.Token.Expires:
		return fmt.Errorf("%w: the join token expired at %s: run 'orchctl token rotate' on a cluster node to create a new one",
			ErrRefused, time.UnixMilli(t.Token.Expires).UTC().Format(time.RFC3339))
	case t.Token.Uses <= 0:
		return fmt.Errorf("%w: the join token has no uses left: run 'orchctl token rotate' on a cluster node to create a new one", ErrRefused)
	case known && old.Status != NodeLeft: // reveal node names only to callers with a valid token
		return fmt.Errorf("%w: node %s is already in the cluster with a different key (%s, %s): give this node another --node-id; if it is the same machine and has lost its data, wait until 'orchctl node ls' shows it as dead, then run 'orchctl node rm %s' on another node",
			ErrExists, id, old.Status, old.RaftAddr, id)
	}

	return nil
}

func (p PutToken) apply(d *draft) (any, error) {
	if p.Token.Digest == "" || p.Token.Uses < 1 {
		return nil, fmt.Errorf("%w: a join token needs a digest and at least one use", ErrOutOfRange)
	}
	if p.Token.Digest == d.Trust.Token.Digest {
		return nil, nil // a repeated command; some uses may already be spent
	}
	t := p.Token
	t.Since = d.Stamp
	d.Trust.Token = t
	d.addEvent("token-made", "", 0, "", fmt.Sprintf("for %d nodes, until %s", t.Uses, time.UnixMilli(t.Expires).UTC().Format(time.RFC3339)))
	return nil, nil
}

// revocationCause is why the key of a node is revoked.
type revocationCause int

const (
	revokedOnLeave revocationCause = iota // the node has left, or counts as having left
	revokedByUser                         // a user has removed the node
)

// revokeKey revokes a node's key for as long as a certificate could be issued for it.
func (d *draft) revokeKey(n Node, cause revocationCause) error {
	if n.Key == "" {
		return nil
	}

	left := cause == revokedOnLeave
	r := Revocation{Key: n.Key, Node: n.ID, Since: d.Stamp, Left: left, Lost: left && !n.LeaveRequested()}
	i, ok := findRevocation(d.Trust.Revoked, n.Key)
	switch {
	case ok && (left || !d.Trust.Revoked[i].Left):
		return nil // keep the existing revocation
	case ok:
		r.Since = d.Trust.Revoked[i].At()
		d.Trust.Revoked = slices.Clone(d.Trust.Revoked)
		d.Trust.Revoked[i] = r
		return nil
	case len(d.Trust.Revoked) >= MaxRevoked:
		return fmt.Errorf("%w: the limit of %d revoked node keys is reached: run 'orchctl ca rotate' to clear the list",
			ErrOutOfRange, MaxRevoked)
	}

	d.Trust.Revoked = slices.Insert(slices.Clone(d.Trust.Revoked), i, r)
	return nil
}

// pruneRevocations drops the revocations that are older than every trusted CA. No valid certificate
// for those keys exists or can be issued.
func (t *Trust) pruneRevocations() {
	t.Revoked = slices.DeleteFunc(slices.Clone(t.Revoked), func(r Revocation) bool {
		return !slices.ContainsFunc(t.Authorities, func(a Authority) bool { return a.Since <= r.At() })
	})
	if len(t.Revoked) == 0 {
		t.Revoked = nil
	}
}

// editTrust returns the authorities and gossip keys for modification, or ErrStale if they changed
// after index seen.
func (d *draft) editTrust(seen uint64) (*Trust, error) {
	if d.Trust.Index > seen {
		return nil, fmt.Errorf("%w: authorities or gossip keys", ErrStale)
	}
	d.Trust.Index = d.index
	return &d.Trust, nil
}

func (aa AddAuthority) apply(d *draft) (any, error) {
	if _, ok := d.Trust.Authority(aa.Authority.Digest); ok {
		return nil, nil
	}

	switch n := len(d.Trust.Authorities); {
	case n == 0:
		return nil, fmt.Errorf("%w: this cluster was created without a CA", ErrOutOfRange)
	case n > 1:
		return nil, fmt.Errorf("%w: a CA rotation is already in progress: run 'orchctl status' to see what it is waiting for", ErrExists)
	}

	t, err := d.editTrust(aa.Seen)
	if err != nil {
		return nil, err
	}

	a := aa.Authority
	a.Since = d.Stamp
	t.Authorities = append(slices.Clone(t.Authorities), a)
	d.addEvent("ca-added", "", 0, "", "a new CA is trusted beside the old one: "+shortDigest(a.Digest))
	return nil, nil
}

func (s SetSigner) apply(d *draft) (any, error) {
	if _, ok := d.Trust.Authority(s.Digest); !ok {
		return nil, fmt.Errorf("%w: CA %s is not trusted", ErrOutOfRange, shortDigest(s.Digest))
	}
	if d.Trust.Signer == s.Digest {
		return nil, nil
	}
	t, err := d.editTrust(s.Seen)
	if err != nil {
		return nil, err
	}
	t.Signer = s.Digest
	d.addEvent("ca-signs", "", 0, "", "certificates are signed by the new CA: "+shortDigest(s.Digest))
	return nil, nil
}

func (da DropAuthority) apply(d *draft) (any, error) {
	if d.Trust.Signer == da.Digest {
		return nil, fmt.Errorf("%w: cannot remove CA %s, which is the signing CA", ErrOutOfRange, shortDigest(da.Digest))
	}
	i := slices.IndexFunc(d.Trust.Authorities, func(a Authority) bool { return a.Digest == da.Digest })
	if i < 0 {
		return nil, nil
	}
	t, err := d.editTrust(da.Seen)
	if err != nil {
		return nil, err
	}
	t.Authorities = slices.Delete(slices.Clone(t.Authorities), i, i+1)
	t.pruneRevocations()
	d.addEvent("ca-dropped", "", 0, "", "the old CA is trusted no more: "+shortDigest(da.Digest))
	return nil, nil
}

func (k SetGossipKeys) apply(d *draft) (any, error) {
	if len(k.Keys) == 0 {
		return nil, fmt.Errorf("%w: at least one gossip key is required", ErrOutOfRange)
	}
	t, err := d.editTrust(k.Seen)
	if err != nil {
		return nil, err
	}
	keys := slices.Clone(k.Keys)
	for i := range keys {
		if keys[i].Since == 0 {
			keys[i].Since = d.Stamp
		}
	}
	t.Gossip = keys
	d.addEvent("gossip-keys", "", 0, "", k.Reason)
	return nil, nil
}

func shortDigest(digest string) string { return digest[:min(12, len(digest))] }
