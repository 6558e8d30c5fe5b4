package auth

import (
	"crypto/rand"
	"encoding/hex"
	"time"

	"orch/agent/cluster/datadir"
	"orch/agent/cluster/pki"
	"orch/fsm"
)

// The limits of the first join token. A cluster's nodes are set up within a day, and a cluster needs
// no more than fifteen voters.
const (
	firstTokenTTL  = 24 * time.Hour
	firstTokenUses = 16
)

// NewCluster returns the command that creates a cluster, with a random ID, CA, gossip key and join
// token.
func NewCluster(clusterKey []byte, now int64, by string) (fsm.InitCluster, error) {
	c := fsm.InitCluster{ClusterID: newClusterID(), Level: fsm.NewestLevel, By: by}
	a, err := NewAuthority(c.ClusterID, clusterKey)
	if err != nil {
		return c, err
	}
	g, err := NewGossipKey(clusterKey)
	if err != nil {
		return c, err
	}
	t, err := NewJoinToken(a.Digest, clusterKey, now+firstTokenTTL.Milliseconds(), firstTokenUses)
	c.Authority = &a
	c.Gossip = &g
	c.Token = &t
	return c, err
}

// NewAuthority creates a CA whose private key is sealed with the cluster key.
func NewAuthority(cluster string, clusterKey []byte) (fsm.Authority, error) {
	ca, err := pki.NewCA(cluster, time.Now())
	if err != nil {
		return fsm.Authority{}, err
	}
	key, err := ca.Key()
	if err != nil {
		return fsm.Authority{}, err
	}
	a := fsm.Authority{Digest: pki.Digest(ca.Cert), Cert: ca.Cert.Raw}
	a.Key, err = pki.Seal(clusterKey, caPurpose(a.Digest), key)
	return a, err
}

// NewGossipKey creates a gossip key that is sealed with the cluster key.
func NewGossipKey(clusterKey []byte) (fsm.GossipKey, error) {
	key, id := make([]byte, datadir.GossipKeyLen), make([]byte, 8)
	rand.Read(key) // never fails (crypto/rand)
	rand.Read(id)
	k := fsm.GossipKey{ID: hex.EncodeToString(id)}
	var err error
	k.Key, err = pki.Seal(clusterKey, gossipPurpose(k.ID), key)
	return k, err
}

// NewJoinToken creates a join token that pins a CA. Its secret is sealed with the cluster key.
func NewJoinToken(ca string, clusterKey []byte, expires int64, uses int) (fsm.JoinToken, error) {
	t, err := pki.NewToken(ca)
	if err != nil {
		return fsm.JoinToken{}, err
	}
	out := fsm.JoinToken{Digest: t.Digest(), Expires: expires, Uses: uses}
	out.Secret, err = pki.Seal(clusterKey, TokenPurpose(out.Digest), t.Secret[:])
	return out, err
}

// newClusterID returns 16 random bytes in hex.
func newClusterID() string {
	b := make([]byte, 16)
	rand.Read(b) // never fails (crypto/rand)
	return hex.EncodeToString(b)
}
