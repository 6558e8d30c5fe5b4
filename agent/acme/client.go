// Package acme speaks to an ACME server (RFC 8555): it makes an account there, and has
// certificates made by way of port 80 (HTTP-01).
//
// It asks the server that it is told and no other, and remembers nothing: what has to outlive
// a call, its caller keeps. What the server does to see whose a name is, the caller answers.
package acme

import (
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"time"

	"golang.org/x/crypto/acme"
)

// Server is an ACME server, and by which account it is asked.
type Server struct {
	Directory string // URL
	Roots     []byte // PEM, by which it is known; empty: those of the machine
	Key       crypto.Signer
	Agent     string   // that asks, as in orchd/1.0
	Binding   *Binding // for Register; nil if the server needs none
}

// NewKey makes the key of an account, or of a certificate: P-256, which every server and every
// browser takes.
func NewKey() (crypto.Signer, error) { return ecdsa.GenerateKey(elliptic.P256(), rand.Reader) }

// ErrRoots means that there is no certificate in the roots of a server.
var ErrRoots = errors.New("no certificate in PEM in it")

// Limits of what a server is asked.
const (
	// responseTimeout bounds one answer.
	responseTimeout = 30 * time.Second
	// maxRetries of one request that a server was too busy for; what fails for longer is the
	// caller's to try again.
	maxRetries = 3
	// maxNonceRetries of one whose nonce it refused, which it may do at any time (RFC 8555, 6.5).
	maxNonceRetries = 10
)

// backoff is the wait before the n-th retry of a request; 0 gives up. pacedTransport adds
// what is left of a Retry-After.
func backoff(n int, _ *http.Request, r *http.Response) time.Duration {
	switch {
	case r != nil && r.StatusCode == http.StatusBadRequest && n <= maxNonceRetries: // no other 400 comes here
		return 50 * time.Millisecond
	case n > maxRetries, retryAfter(r, time.Now()) > maxInlineWait:
		return 0
	case r != nil && r.StatusCode == http.StatusTooManyRequests && retryAfter(r, time.Now()) == 0:
		return 0
	}
	return time.Duration(n) * 200 * time.Millisecond
}

// newClient makes a client. done closes its connections, and adds a pending Retry-After to the
// caller's error.
func (s Server) newClient() (c *acme.Client, done func(*error), err error) {
	transport := http.DefaultTransport.(*http.Transport).Clone()
	if len(s.Roots) > 0 {
		pool := x509.NewCertPool()
		if !pool.AppendCertsFromPEM(s.Roots) {
			return nil, nil, ErrRoots
		}
		transport.TLSClientConfig = &tls.Config{RootCAs: pool}
	}
	paced := &pacedTransport{next: transport}
	done = func(err *error) {
		transport.CloseIdleConnections()
		*err = paced.withDelay(*err)
	}
	return &acme.Client{
		Key: s.Key, DirectoryURL: s.Directory, UserAgent: s.Agent, HTTPClient: &http.Client{Transport: paced, Timeout: responseTimeout},
		RetryBackoff: backoff,
	}, done, nil
}

// Terms returns where the terms of the server stand, empty where it has none.
func (s Server) Terms(ctx context.Context) (url string, err error) {
	c, done, err := s.newClient()
	if err != nil {
		return "", err
	}
	defer done(&err)
	d, err := c.Discover(ctx)
	return d.Terms, explainError(err)
}

// Register makes the account, and agrees to the server's terms. One that is there stays.
func (s Server) Register(ctx context.Context, email string) (err error) {
	c, done, err := s.newClient()
	if err != nil {
		return err
	}
	defer done(&err)
	directory, err := c.Discover(ctx)
	if err != nil {
		return explainError(err)
	}
	account := &acme.Account{}
	if b := s.Binding; b != nil {
		account.ExternalAccountBinding = &acme.ExternalAccountBinding{KID: b.KeyID, Key: b.HMACKey}
	} else if directory.ExternalAccountRequired { // an existing account is bound already
		if _, err = c.GetReg(ctx, ""); errors.Is(err, acme.ErrNoAccount) {
			return ErrBindingRequired
		}
		return explainError(err)
	}
	if email != "" {
		account.Contact = []string{"mailto:" + email}
	}
	_, err = c.Register(ctx, account, acme.AcceptTOS)
	if errors.Is(err, acme.ErrAccountAlreadyExists) {
		return nil
	}
	return explainError(err)
}

// Made is a certificate with its key.
type Made struct {
	Chain [][]byte // DER, that of the name first
	Key   crypto.Signer
}

// Obtain has a certificate made for a name. Before the server asks http://NAME/PATH, present is
// called, which returns once it is answered there, and with what.
func (s Server) Obtain(ctx context.Context, name string, present func(ctx context.Context, token, keyAuth string) error) (_ Made, err error) {
	c, done, err := s.newClient()
	if err != nil {
		return Made{}, err
	}
	defer done(&err)
	order, err := c.AuthorizeOrder(ctx, acme.DomainIDs(name))
	if err != nil {
		return Made{}, explainError(err)
	}
	for _, url := range order.AuthzURLs {
		if err := authorize(ctx, c, url, present); err != nil {
			return Made{}, explainError(err)
		}
	}
	if order, err = c.WaitOrder(ctx, order.URI); err != nil {
		return Made{}, explainError(err)
	}
	key, err := NewKey()
	if err != nil {
		return Made{}, err
	}
	csr, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{DNSNames: []string{name}}, key)
	if err != nil {
		return Made{}, err
	}
	chain, _, err := c.CreateCertFromOrder(ctx, order, csr, true)
	return Made{chain, key}, explainError(err)
}

// authorize shows the server that the name is ours.
func authorize(ctx context.Context, c *acme.Client, url string, present func(ctx context.Context, token, keyAuth string) error) error {
	authz, err := c.GetAuthorization(ctx, url)
	if err != nil || authz.Status == acme.StatusValid {
		return err
	}
	for _, ch := range authz.Challenges {
		if ch.Type != "http-01" {
			continue
		}
		keyAuth, err := c.HTTP01ChallengeResponse(ch.Token)
		if err != nil {
			return err
		}
		if err := present(ctx, ch.Token, keyAuth); err != nil {
			return err
		}
		if _, err := c.Accept(ctx, ch); err != nil {
			return err
		}
		_, err = c.WaitAuthorization(ctx, url)
		return err
	}
	return fmt.Errorf("the server does not ask port 80 (HTTP-01) whose %s is, and nothing else is answered", authz.Identifier.Value)
}
