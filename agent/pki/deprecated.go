package pki

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/tls"
	"crypto/x509"
	"time"
)

// LifePerson was the longest lifetime of a user's certificate in the first release.
//
// Deprecated: The API server limits the lifetime; this package does not.
const LifePerson = 365 * 24 * time.Hour

// Deprecated: Use [CALifetime].
const LifeCA = CALifetime

// Deprecated: Use [NodeCertLifetime].
const LifeNode = NodeCertLifetime

// Deprecated: Use [Identity.Anonymous].
func (i Identity) Stranger() bool { return i.Anonymous() }

// Deprecated: Use [Conns.Connected].
func (c *Conns) Up(identity Identity) bool { return c.Connected(identity) }

// Deprecated: Use [Live.Reverify].
func (l *Live) Again(cs *tls.ConnectionState) error { return l.Reverify(cs) }

// Deprecated: Use [JoinTLSConfig].
func Joining(key *ecdsa.PrivateKey, ca [32]byte, now func() time.Time) (*tls.Config, error) {
	return JoinTLSConfig(key, ca, now)
}

// Deprecated: Use [NewCSR].
func Request(key *ecdsa.PrivateKey) ([]byte, error) { return NewCSR(key) }

// Deprecated: Use [ParseCSR].
func ReadRequest(der []byte) (crypto.PublicKey, string, error) { return ParseCSR(der) }

// Deprecated: Use [RenewalDue].
func Due(c *x509.Certificate, jitter float64, now time.Time) bool { return RenewalDue(c, jitter, now) }

// Deprecated: Use [NextRenewalDelay].
func Next(c *x509.Certificate, jitter float64, now time.Time) time.Duration {
	return NextRenewalDelay(c, jitter, now)
}

// Deprecated: Use [ErrPermissions].
var ErrLoose = ErrPermissions
