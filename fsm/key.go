package fsm

import (
	"cmp"
	"fmt"
	"slices"
)

// Trust holds the cluster's CAs, keys and users. Its secrets are sealed with the cluster key, which
// is in neither the log nor a snapshot.
type Trust struct {
	// Authorities are the trusted CAs, oldest first.
	Authorities []Authority `json:"authorities,omitempty"`
	// Signer is the Digest of the authority that signs.
	Signer string `json:"signer,omitempty"`
	// Gossip lists the keys that decrypt gossip. The first is used for encryption.
	Gossip []GossipKey `json:"gossip,omitempty"`
	// Index is the last index that modified the authorities or gossip keys.
	Index uint64 `json:"index,omitempty"`

	Token   JoinToken    `json:"token,omitzero"`
	Users   []User       `json:"people,omitempty"`  // by Name
	Revoked []Revocation `json:"revoked,omitempty"` // by Key
}

// Authority is a CA of the cluster.
type Authority struct {
	Digest string `json:"digest"` // SHA-256 of the certificate, in hex
	Cert   []byte `json:"cert"`   // DER
	Key    []byte `json:"key"`    // sealed
	Since  int64  `json:"since"`  // timestamp, ms
}

// GossipKey encrypts gossip.
type GossipKey struct {
	ID    string `json:"id"`
	Key   []byte `json:"key"` // sealed
	Since int64  `json:"since"`
}

// JoinToken lets nodes join until it expires or is used up.
type JoinToken struct {
	Digest  string `json:"digest"`  // SHA-256 of the secret, in hex
	Secret  []byte `json:"secret"`  // sealed
	Expires int64  `json:"expires"` // timestamp, ms
	Uses    int    `json:"uses"`    // remaining uses
	Since   int64  `json:"since"`   // timestamp, ms
}

// Revocation revokes the key of a former node. It is kept as long as any CA from the node's time is
// trusted, because a disconnected node can use that CA to renew its own certificate indefinitely.
type Revocation struct {
	Key   string `json:"key"`
	Node  string `json:"node"`
	Until int64  `json:"until,omitempty"` // in records without Since: the time of revocation plus revokedFor, ms
	Since int64  `json:"since,omitempty"` // timestamp, ms
	// Left is set if the node has left or counts as having left. Lost is also set if it was not
	// told to leave, and so may return believing that it is a member. If neither is set, a user
	// removed it.
	Left bool `json:"left,omitempty"`
	Lost bool `json:"lost,omitempty"`
}

// At returns the time (ms) at which the key was revoked.
func (r Revocation) At() int64 {
	if r.Since == 0 {
		return r.Until - revokedFor
	}
	return r.Since
}

// revokedFor is how long (ms) a revocation without Since was meant to last.
const revokedFor = 100 * 24 * 3600 * 1000

const (
	// MaxUsers limits the number of users. They are the team that operates the cluster, not its
	// customers.
	MaxUsers = 200
	// MaxRevoked allows for one removed node per day over the ten-year lifetime of a CA, after
	// which the list is cleared. That takes half a megabyte.
	MaxRevoked = 4000
)

// IsRevoked reports whether a key is revoked.
func (t Trust) IsRevoked(key string) bool {
	_, ok := t.Revocation(key)
	return ok
}

// Revocation returns the revocation of a key.
func (t Trust) Revocation(key string) (Revocation, bool) {
	i, ok := findRevocation(t.Revoked, key)
	if !ok {
		return Revocation{}, false
	}
	return t.Revoked[i], true
}

// Authority returns the CA with that digest.
func (t Trust) Authority(digest string) (Authority, bool) {
	for _, a := range t.Authorities {
		if a.Digest == digest {
			return a, true
		}
	}
	return Authority{}, false
}

func findRevocation(s []Revocation, key string) (int, bool) {
	return slices.BinarySearchFunc(s, key, func(r Revocation, k string) int { return cmp.Compare(r.Key, k) })
}

// checkTrust checks that the lists are sorted and bounded, and that the signing CA is trusted.
func checkTrust(s *State) error {
	t := s.Trust
	_, trusted := t.Authority(t.Signer)
	untrustedSigner := t.Signer != "" && !trusted
	missingSigner := t.Signer == "" && len(t.Authorities) > 0
	if untrustedSigner || missingSigner {
		return fmt.Errorf("signing CA %q is not trusted", t.Signer)
	}
	if len(t.Users) > MaxUsers || len(t.Authorities) > 2 || len(t.Revoked) > MaxRevoked {
		return fmt.Errorf("limit exceeded: %d users, %d CAs, %d revoked keys", len(t.Users), len(t.Authorities), len(t.Revoked))
	}

	for i := 1; i < len(t.Users); i++ {
		if t.Users[i-1].Name >= t.Users[i].Name {
			return fmt.Errorf("user %q is not after %q", t.Users[i].Name, t.Users[i-1].Name)
		}
	}

	for i := 1; i < len(t.Revoked); i++ {
		if t.Revoked[i-1].Key >= t.Revoked[i].Key {
			return fmt.Errorf("revoked key %d is not after the one before", i)
		}
	}

	return nil
}
