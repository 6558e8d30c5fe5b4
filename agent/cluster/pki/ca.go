package pki

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"time"
)

// Certificate lifetimes.
const (
	CALifetime       = 10 * 365 * 24 * time.Hour
	NodeCertLifetime = 90 * 24 * time.Hour
	// backdate moves a certificate's start into the past, so that a node whose clock is behind by
	// up to MaxSkew can use it immediately.
	backdate = 2 * MaxSkew
	// backdateCA moves a CA's start far into the past. Otherwise a CA created on a host whose clock
	// was ahead would be unusable for all other nodes, which depend on it.
	backdateCA = 365 * 24 * time.Hour
	// MaxSkew is the largest tolerated clock difference between two nodes.
	MaxSkew = 5 * time.Minute
	// joinerCertLifetime is the lifetime of a joining node's self-signed certificate. It is never
	// checked.
	joinerCertLifetime = time.Hour
)

// ErrPEM means that a file does not contain the expected PEM data.
var ErrPEM = errors.New("invalid PEM data")

// CA signs the certificates of one cluster.
type CA struct {
	Cert *x509.Certificate
	key  *ecdsa.PrivateKey
}

// NewKey generates an ECDSA P-256 key.
func NewKey() (*ecdsa.PrivateKey, error) {
	return ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
}

// NewCA creates a cluster's certificate authority.
func NewCA(cluster string, now time.Time) (*CA, error) {
	key, err := NewKey()
	if err != nil {
		return nil, fmt.Errorf("create CA: %w", err)
	}

	c, err := newTemplate(pkix.Name{CommonName: "orch cluster " + cluster}, now, CALifetime)
	if err != nil {
		return nil, fmt.Errorf("create CA: %w", err)
	}

	c.NotBefore = now.Add(-backdateCA)
	c.IsCA, c.BasicConstraintsValid, c.MaxPathLenZero = true, true, true
	c.KeyUsage = x509.KeyUsageCertSign

	der, err := x509.CreateCertificate(rand.Reader, c, c, key.Public(), key)
	if err != nil {
		return nil, fmt.Errorf("create CA: %w", err)
	}

	cert, err := x509.ParseCertificate(der)
	if err != nil {
		return nil, fmt.Errorf("create CA: %w", err)
	}

	return &CA{cert, key}, nil
}

// OpenCA reassembles a CA from its certificate and the bytes returned by Key.
func OpenCA(cert *x509.Certificate, keyDER []byte) (*CA, error) {
	key, err := x509.ParseECPrivateKey(keyDER)
	if err != nil {
		return nil, fmt.Errorf("open CA key: %w", err)
	}
	if !key.PublicKey.Equal(cert.PublicKey) {
		return nil, errors.New("open CA key: the key does not match the CA certificate")
	}
	return &CA{cert, key}, nil
}

// Key returns the private key for sealing.
func (c *CA) Key() ([]byte, error) { return x509.MarshalECPrivateKey(c.key) }

// Digest returns the hex SHA-256 of a CA certificate, which identifies the CA in tokens and in the
// cluster state.
func Digest(ca *x509.Certificate) string { return hexDigest(ca.Raw) }

// Sign issues a certificate that binds a public key to an identity. The signer determines every
// field except the key.
func (c *CA) Sign(identity Identity, public crypto.PublicKey, now time.Time, lifetime time.Duration) (*x509.Certificate, error) {
	if _, err := KeyDigest(public); err != nil {
		return nil, fmt.Errorf("sign certificate: %w", err)
	}

	uri, err := identity.uri()
	if err != nil {
		return nil, fmt.Errorf("sign certificate: %w", err)
	}

	t, err := newTemplate(pkix.Name{CommonName: identity.String()}, now, lifetime)
	if err != nil {
		return nil, fmt.Errorf("sign certificate: %w", err)
	}

	t.URIs = append(t.URIs, uri)
	t.KeyUsage = x509.KeyUsageDigitalSignature
	t.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
	if identity.Node != "" {
		t.ExtKeyUsage = append(t.ExtKeyUsage, x509.ExtKeyUsageServerAuth)
	}

	der, err := x509.CreateCertificate(rand.Reader, t, c.Cert, public, c.key)
	if err != nil {
		return nil, fmt.Errorf("sign certificate: %w", err)
	}

	return x509.ParseCertificate(der)
}

func newTemplate(name pkix.Name, now time.Time, lifetime time.Duration) (*x509.Certificate, error) {
	serial, err := rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 127))
	if err != nil {
		return nil, err
	}
	return &x509.Certificate{SerialNumber: serial, Subject: name, NotBefore: now.Add(-backdate), NotAfter: now.Add(lifetime)}, nil
}

// NewCSR creates a certificate signing request (PKCS #10) that contains only the public key.
func NewCSR(key *ecdsa.PrivateKey) ([]byte, error) {
	return x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, key)
}

// ParseCSR verifies the signature of a signing request, and returns its public key and the key's
// digest.
func ParseCSR(der []byte) (public crypto.PublicKey, key string, err error) {
	r, err := x509.ParseCertificateRequest(der)
	if err == nil {
		err = r.CheckSignature()
	}
	if err != nil {
		return nil, "", fmt.Errorf("read signing request: %w", err)
	}
	if key, err = KeyDigest(r.PublicKey); err != nil {
		return nil, "", fmt.Errorf("read signing request: %w", err)
	}
	return r.PublicKey, key, nil
}

// PEM block types used in a node's files and in bundles.
const (
	blockCert = "CERTIFICATE"
	blockKey  = "EC PRIVATE KEY"
)

// EncodeCerts encodes certificates as PEM.
func EncodeCerts(certs ...*x509.Certificate) []byte {
	var out []byte
	for _, c := range certs {
		out = append(out, pem.EncodeToMemory(&pem.Block{Type: blockCert, Bytes: c.Raw})...)
	}
	return out
}

// DecodeCerts decodes one or more PEM certificates. Any other content is an error.
func DecodeCerts(b []byte) ([]*x509.Certificate, error) {
	var out []*x509.Certificate
	for len(b) > 0 {
		block, rest := pem.Decode(b)
		if block == nil || block.Type != blockCert {
			return nil, fmt.Errorf("%w: expected certificates", ErrPEM)
		}
		c, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, fmt.Errorf("%w: expected certificates: %w", ErrPEM, err)
		}
		out, b = append(out, c), rest
	}
	if len(out) == 0 {
		return nil, fmt.Errorf("%w: expected certificates, got an empty file", ErrPEM)
	}
	return out, nil
}

// EncodeKey encodes a private key as PEM.
func EncodeKey(key *ecdsa.PrivateKey) ([]byte, error) {
	der, err := x509.MarshalECPrivateKey(key)
	if err != nil {
		return nil, fmt.Errorf("encode key: %w", err)
	}
	return pem.EncodeToMemory(&pem.Block{Type: blockKey, Bytes: der}), nil
}

// DecodeKey decodes the output of EncodeKey.
func DecodeKey(b []byte) (*ecdsa.PrivateKey, error) {
	block, rest := pem.Decode(b)
	if block == nil || block.Type != blockKey || len(rest) > 0 {
		return nil, fmt.Errorf("%w: expected a private key", ErrPEM)
	}
	key, err := x509.ParseECPrivateKey(block.Bytes)
	if err != nil {
		return nil, fmt.Errorf("%w: expected a private key", ErrPEM) // err might reveal key bytes
	}
	if _, err := KeyDigest(&key.PublicKey); err != nil {
		return nil, err
	}
	return key, nil
}
