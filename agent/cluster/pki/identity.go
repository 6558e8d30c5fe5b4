// Package pki authenticates nodes and users. It provides the cluster's certificate authority, the
// identities in certificates, join tokens, sealed (encrypted) values, and TLS configurations that
// use the current credentials for every handshake.
//
// It owns the formats of keys, certificates, tokens and sealed values. It guarantees that a signer
// takes only the public key from a request, that only TLS 1.3 is used, that open connections can be
// verified again at any time, and that no error reveals a secret. It imports no other package of
// this project, keeps no state between runs, and leaves membership decisions to the Check that it
// is given.
package pki

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"strings"
)

// ErrIdentity means that a certificate does not carry a valid cluster identity.
var ErrIdentity = errors.New("certificate has no valid cluster identity")

// Identity is the subject of a certificate: a node or a user of one cluster. An identity without a
// name is anonymous: the peer has only proven that it holds a key.
type Identity struct {
	Cluster string
	Node    string // at most one of Node and User is set
	User    string
	Key     string // digest of the public key, see KeyDigest
}

// Anonymous reports whether only the peer's key is known.
func (i Identity) Anonymous() bool { return i.Node == "" && i.User == "" }

func (i Identity) String() string {
	switch {
	case i.Node != "":
		return "node " + i.Node
	case i.User != "":
		return i.User
	}
	return "an anonymous client"
}

// identityScheme is the scheme of the URI that holds an identity: orch://CLUSTER/node/ID or
// orch://CLUSTER/person/NAME.
const identityScheme = "orch"

var (
	clusterRE = regexp.MustCompile(`^[0-9a-f]{8,64}$`)
	nameRE    = regexp.MustCompile(`^[a-z0-9]([a-z0-9._-]{0,61}[a-z0-9])?$`)
)

// ValidName reports whether name is a valid node or user name.
func ValidName(name string) bool { return nameRE.MatchString(name) }

func (i Identity) uri() (*url.URL, error) {
	kind, name := "node", i.Node
	if name == "" {
		kind, name = "person", i.User
	}
	isAmbiguous := i.Node != "" && i.User != ""
	if !clusterRE.MatchString(i.Cluster) || !ValidName(name) || isAmbiguous {
		return nil, fmt.Errorf("%w: cluster %q, %s %q", ErrIdentity, i.Cluster, kind, name)
	}
	return &url.URL{Scheme: identityScheme, Host: i.Cluster, Path: "/" + kind + "/" + name}, nil
}

// IdentityOf returns the identity in a verified certificate. A certificate without a URI is
// anonymous. Any other certificate without a valid identity yields ErrIdentity.
func IdentityOf(c *x509.Certificate) (Identity, error) {
	key, err := KeyDigest(c.PublicKey)
	if err != nil {
		return Identity{}, err
	}

	id := Identity{Key: key}
	if len(c.URIs) == 0 {
		return id, nil
	}

	u := c.URIs[0]
	kind, name, _ := strings.Cut(strings.TrimPrefix(u.Path, "/"), "/")
	id.Cluster = u.Host

	switch kind {
	case "node":
		id.Node = name
	case "person":
		id.User = name
	}

	// Accept only the canonical form, without a query, port or escapes.
	if want, err := id.uri(); err != nil || len(c.URIs) != 1 || want.String() != u.String() {
		return Identity{}, fmt.Errorf("%w: %q", ErrIdentity, c.URIs)
	}

	return id, nil
}

// KeyDigest returns the hex SHA-256 of a public key in PKIX form. Only ECDSA P-256 keys are
// accepted.
func KeyDigest(public any) (string, error) {
	k, ok := public.(*ecdsa.PublicKey)
	if !ok || k.Curve != elliptic.P256() {
		return "", fmt.Errorf("%w: unsupported key %T: expected ECDSA P-256", ErrIdentity, public)
	}
	der, err := x509.MarshalPKIXPublicKey(k)
	if err != nil {
		return "", fmt.Errorf("%w: %w", ErrIdentity, err)
	}
	return hexDigest(der), nil
}

func hexDigest(b []byte) string {
	sum := sha256.Sum256(b)
	return hex.EncodeToString(sum[:])
}
