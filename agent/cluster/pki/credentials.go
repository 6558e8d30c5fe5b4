package pki

import (
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"
)

var (
	// ErrNoCertificate means that this node has not joined a cluster yet.
	ErrNoCertificate = errors.New("this node has no certificate yet")
	// ErrUntrusted means that a peer's certificate is not, or is no longer, valid in this cluster.
	ErrUntrusted = errors.New("certificate rejected")
)

// Check returns an error if a peer with a valid certificate must still be rejected, for example
// because it was removed. It is called for every handshake and must not block.
type Check func(Identity) error

// Credentials hold the certificate and key of a node or user, and the cluster's CAs. They must not
// be modified once in use.
type Credentials struct {
	Cluster  string
	Key      *ecdsa.PrivateKey
	Cert     *x509.Certificate
	CAs      []*x509.Certificate // trusted CAs
	pair     tls.Certificate
	pool     *x509.CertPool
	verified *verifyCache
}

// Complete checks that the key, certificate and CAs match, and returns credentials that are ready
// for use.
func (c Credentials) Complete() (*Credentials, error) {
	if c.Key == nil || c.Cert == nil || len(c.CAs) == 0 {
		return nil, errors.New("credentials: a key, a certificate and a CA are required")
	}
	if !c.Key.PublicKey.Equal(c.Cert.PublicKey) {
		return nil, errors.New("credentials: the certificate does not match the key")
	}

	c.pool, c.verified = x509.NewCertPool(), &verifyCache{entries: map[verifyCacheKey]validityPeriod{}}
	c.pair = tls.Certificate{Certificate: [][]byte{c.Cert.Raw}, PrivateKey: c.Key, Leaf: c.Cert}
	for _, ca := range c.CAs {
		c.pool.AddCert(ca)
		// A joining node only knows the CA's digest, so send the CA with the certificate.
		if c.Cert.CheckSignatureFrom(ca) == nil {
			c.pair.Certificate = append(c.pair.Certificate, ca.Raw)
		}
	}
	if len(c.pair.Certificate) == 1 {
		return nil, errors.New("credentials: the certificate is not signed by a trusted CA")
	}

	return &c, nil
}

// Identity returns the identity in the certificate.
func (c *Credentials) Identity() (Identity, error) { return IdentityOf(c.Cert) }

// Issuer returns the Digest of the CA that signed the certificate.
func (c *Credentials) Issuer() string { return hexDigest(c.pair.Certificate[1]) }

// Live holds credentials that can be replaced while connections use them. Each handshake uses the
// latest. The zero value has no credentials.
type Live struct{ current atomic.Pointer[Credentials] }

// Set replaces the credentials.
func (l *Live) Set(c *Credentials) { l.current.Store(c) }

// Get returns the credentials, or nil.
func (l *Live) Get() *Credentials { return l.current.Load() }

// Server returns the TLS configuration for one of this node's listeners. Peers must present a
// cluster certificate that check accepts or, if allowAnonymous is true, a self-signed one.
func (l *Live) Server(allowAnonymous bool, check Check) *tls.Config {
	c := baseTLSConfig()
	c.ClientAuth = tls.RequireAnyClientCert // verified below, against the current CAs
	c.GetCertificate = func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return l.keyPair() }
	c.VerifyConnection = func(cs tls.ConnectionState) error {
		_, err := l.verify(cs, anonymousPolicy(allowAnonymous), x509.ExtKeyUsageClientAuth, check)
		return err
	}
	return c
}

// Client returns the TLS configuration for connecting to the given node, or to any node of the
// cluster if node is empty.
func (l *Live) Client(node string, check Check) *tls.Config {
	c := baseTLSConfig()
	c.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return l.keyPair() }
	c.VerifyConnection = func(cs tls.ConnectionState) error {
		id, err := l.verify(cs, rejectAnonymous, x509.ExtKeyUsageServerAuth, check)
		switch {
		case err != nil:
			return err
		case id.Node == "":
			return fmt.Errorf("%w: not a node certificate", ErrUntrusted)
		case node != "" && id.Node != node:
			return fmt.Errorf("%w: connected to node %s, expected %s", ErrUntrusted, id.Node, node)
		}
		return nil
	}
	return c
}

// baseTLSConfig allows only TLS 1.3 and disables resumption, so that every connection is fully
// verified. It skips the standard verification, because the names in certificates are not host
// names: the caller must set VerifyConnection.
func baseTLSConfig() *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13, SessionTicketsDisabled: true, InsecureSkipVerify: true,
	}
}

func (l *Live) keyPair() (*tls.Certificate, error) {
	c := l.Get()
	if c == nil {
		return nil, ErrNoCertificate
	}
	return &c.pair, nil
}

// anonymousPolicy decides about a peer whose certificate is self-signed and has no identity.
type anonymousPolicy bool

const (
	acceptAnonymous anonymousPolicy = true
	rejectAnonymous anonymousPolicy = false
)

func (l *Live) verify(cs tls.ConnectionState, policy anonymousPolicy, use x509.ExtKeyUsage,
	check Check) (Identity, error) {
	creds := l.Get()
	if creds == nil {
		return Identity{}, ErrNoCertificate
	}
	if len(cs.PeerCertificates) == 0 {
		return Identity{}, fmt.Errorf("%w: the peer presented no certificate", ErrUntrusted)
	}

	leaf := cs.PeerCertificates[0]
	id, err := IdentityOf(leaf)
	if err != nil {
		return id, fmt.Errorf("%w: %w", ErrUntrusted, err)
	}

	if id.Anonymous() {
		if policy == rejectAnonymous || !isSelfSigned(leaf) {
			return id, fmt.Errorf("%w: it contains no identity", ErrUntrusted)
		}
		return id, nil
	}

	if id.Cluster != creds.Cluster {
		return id, fmt.Errorf("%w: %s belongs to cluster %s, expected %s", ErrUntrusted, id, id.Cluster, creds.Cluster)
	}
	if err := creds.verifyChain(leaf, use, time.Now()); err != nil {
		return id, fmt.Errorf("%w: %s: %w", ErrUntrusted, id, err)
	}

	if check != nil {
		if err := check(id); err != nil {
			return id, fmt.Errorf("%w: %s: %w", ErrUntrusted, id, err)
		}
	}

	return id, nil
}

// Reverify checks a previously admitted peer against the current CAs and the current time. It is
// meant to be called for every request.
func (l *Live) Reverify(cs *tls.ConnectionState) error {
	_, err := l.verify(*cs, acceptAnonymous, x509.ExtKeyUsageClientAuth, nil)
	return err
}

// verifyCache remembers the certificates that chain to one of the credentials' CAs, which makes
// repeated verification cheap.
type verifyCache struct {
	mu      sync.Mutex
	entries map[verifyCacheKey]validityPeriod
}

type verifyCacheKey struct {
	leaf [sha256.Size]byte
	use  x509.ExtKeyUsage
}

// validityPeriod is the period in which all certificates of a chain are valid.
type validityPeriod struct{ from, to time.Time }

// maxVerifyCacheSize exceeds the expected number of nodes and users. The cache is cleared when it
// is full.
const maxVerifyCacheSize = 1024

// verifyChain verifies a certificate against the trusted CAs.
func (c *Credentials) verifyChain(leaf *x509.Certificate, use x509.ExtKeyUsage, now time.Time) error {
	key := verifyCacheKey{sha256.Sum256(leaf.Raw), use}
	c.verified.mu.Lock()
	period, ok := c.verified.entries[key]
	c.verified.mu.Unlock()

	if ok && !now.Before(period.from) && !now.After(period.to) {
		return nil
	}

	chains, err := leaf.Verify(x509.VerifyOptions{Roots: c.pool, CurrentTime: now, KeyUsages: []x509.ExtKeyUsage{use}})
	if err != nil {
		return err
	}

	period = validityPeriod{leaf.NotBefore, leaf.NotAfter}
	for _, x := range chains[0] {
		if x.NotBefore.After(period.from) {
			period.from = x.NotBefore
		}
		if x.NotAfter.Before(period.to) {
			period.to = x.NotAfter
		}
	}

	c.verified.mu.Lock()
	defer c.verified.mu.Unlock()

	if len(c.verified.entries) >= maxVerifyCacheSize {
		clear(c.verified.entries)
	}

	c.verified.entries[key] = period
	return nil
}

// isSelfSigned checks the signature against the certificate's own key. CheckSignatureFrom cannot be
// used, because it requires a CA.
func isSelfSigned(c *x509.Certificate) bool {
	return !c.IsCA && c.CheckSignature(c.SignatureAlgorithm, c.RawTBSCertificate, c.Signature) == nil
}

// PeerOf returns the peer's identity for a connection that a Live has verified.
func PeerOf(cs *tls.ConnectionState) (Identity, bool) {
	if cs == nil || !cs.HandshakeComplete || len(cs.PeerCertificates) == 0 {
		return Identity{}, false
	}
	id, err := IdentityOf(cs.PeerCertificates[0])
	return id, err == nil
}

// JoinTLSConfig returns the TLS configuration with which a joining node connects to the cluster
// whose CA has the given digest. The joining node presents a self-signed certificate for its key.
func JoinTLSConfig(key *ecdsa.PrivateKey, ca [32]byte, now func() time.Time) (*tls.Config, error) {
	t, err := newTemplate(pkix.Name{CommonName: "orch joiner"}, now(), joinerCertLifetime)
	if err != nil {
		return nil, err
	}
	der, err := x509.CreateCertificate(rand.Reader, t, t, key.Public(), key)
	if err != nil {
		return nil, err
	}
	c := baseTLSConfig()
	c.Certificates = []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}}
	c.VerifyConnection = func(cs tls.ConnectionState) error { return verifyPinnedChain(cs.PeerCertificates, ca, now()) }
	return c, nil
}

// verifyPinnedChain verifies a chain against the digest of its CA.
func verifyPinnedChain(chain []*x509.Certificate, ca [32]byte, now time.Time) error {
	for _, c := range chain[1:] {
		d, want := hexDigest(c.Raw), Token{CA: ca}.PinnedCA()
		if subtle.ConstantTimeCompare([]byte(d), []byte(want)) != 1 {
			continue
		}

		pool := x509.NewCertPool()
		pool.AddCert(c)

		_, err := chain[0].Verify(x509.VerifyOptions{
			Roots: pool, CurrentTime: now, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
		})
		if invalid, ok := errors.AsType[x509.CertificateInvalidError](err); ok && invalid.Reason == x509.Expired {
			return fmt.Errorf("%w: this host's clock says %s, but the remote node's certificate is valid from %s to %s: set the clock ('timedatectl set-ntp true') and try again",
				ErrUntrusted, now.UTC().Format(time.RFC3339), chain[0].NotBefore.Format(time.RFC3339), chain[0].NotAfter.Format(time.RFC3339))
		}
		if err != nil {
			return fmt.Errorf("%w: %w", ErrUntrusted, err)
		}
		if id, err := IdentityOf(chain[0]); err != nil || id.Node == "" {
			return fmt.Errorf("%w: not a node certificate", ErrUntrusted)
		}

		return nil
	}

	return fmt.Errorf("%w: the remote node does not belong to the cluster that issued the token, or its CA has been rotated since: run 'orchctl token show' on that node to get the current token", ErrUntrusted)
}
