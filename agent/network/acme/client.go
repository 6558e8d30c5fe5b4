// Package acme is an ACME client (RFC 8555). It registers accounts and obtains certificates with
// the HTTP-01 challenge on port 80, or with DNS-01.
//
// It contacts only the server it is given and keeps no state. The caller stores anything that must
// outlive a call, and serves the challenge responses.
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
	"strings"
	"time"

	"golang.org/x/crypto/acme"
)

// Server identifies an ACME server and the account to use with it.
type Server struct {
	Directory string // URL
	Roots     []byte // PEM root certificates that verify the server; empty means the system roots
	Key       crypto.Signer
	Agent     string   // User-Agent, such as orchd/1.0
	Binding   *Binding // for Register; nil if the server needs none
}

// NewKey generates an account or certificate key. It uses P-256, which all servers and browsers
// accept.
func NewKey() (crypto.Signer, error) { return ecdsa.GenerateKey(elliptic.P256(), rand.Reader) }

// ErrRoots means that Server.Roots contains no certificate.
var ErrRoots = errors.New("no PEM certificate found")

// Limits on requests to the server.
const (
	// responseTimeout limits the wait for one response.
	responseTimeout = 30 * time.Second
	// maxRetries limits the retries of a request that the server was too busy to handle. The caller
	// must retry after longer outages.
	maxRetries = 3
	// maxNonceRetries limits the retries after a rejected nonce. A server may reject a nonce at any
	// time (RFC 8555, 6.5).
	maxNonceRetries = 10
)

// retryDelay is the wait before the n-th retry of a request; 0 gives up. pacedTransport adds
// what is left of a Retry-After.
func retryDelay(n int, _ *http.Request, r *http.Response) time.Duration {
	switch {
	case r != nil && r.StatusCode == http.StatusBadRequest && n <= maxNonceRetries: // badNonce is the only 400 that is retried
		return 50 * time.Millisecond
	case n > maxRetries, retryAfter(r, time.Now()) > maxInlineWait:
		return 0
	case r != nil && r.StatusCode == http.StatusTooManyRequests && retryAfter(r, time.Now()) == 0:
		return 0
	}
	return time.Duration(n) * 200 * time.Millisecond
}

// newClient returns an ACME client. done closes its connections and adds any pending Retry-After to
// the caller's error.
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
		RetryBackoff: retryDelay,
	}, done, nil
}

// Terms returns the URL of the server's terms of service, or "" if it has none.
func (s Server) Terms(ctx context.Context) (url string, err error) {
	c, done, err := s.newClient()
	if err != nil {
		return "", err
	}
	defer done(&err)
	d, err := c.Discover(ctx)
	return d.Terms, explainError(err)
}

// Register creates the account and accepts the server's terms of service. An existing account is
// left unchanged.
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

// IssuedCertificate is a certificate chain with its private key.
type IssuedCertificate struct {
	Chain [][]byte // DER, leaf first
	Key   crypto.Signer
}

// Obtain orders a certificate for name. It calls present before the server validates the challenge;
// present must return only once keyAuth is being served for token.
func (s Server) Obtain(ctx context.Context, name string, present func(ctx context.Context, token, keyAuth string) error) (IssuedCertificate, error) {
	return s.obtain(ctx, name, challenge{"http-01", (*acme.Client).HTTP01ChallengeResponse, present})
}

// ObtainByDNS is like Obtain with the DNS-01 challenge, which also works for a wildcard. present must
// return only once the name's TXT record _acme-challenge has the value.
func (s Server) ObtainByDNS(ctx context.Context, name string, present func(ctx context.Context, token, value string) error) (IssuedCertificate, error) {
	return s.obtain(ctx, name, challenge{"dns-01", (*acme.Client).DNS01ChallengeRecord, present})
}

// challenge is a way to prove control of a name.
type challenge struct {
	kind     string
	response func(c *acme.Client, token string) (string, error)
	present  func(ctx context.Context, token, response string) error
}

func (s Server) obtain(ctx context.Context, name string, method challenge) (_ IssuedCertificate, err error) {
	c, done, err := s.newClient()
	if err != nil {
		return IssuedCertificate{}, err
	}
	defer done(&err)

	order, err := c.AuthorizeOrder(ctx, acme.DomainIDs(name))
	if err != nil {
		return IssuedCertificate{}, explainError(err)
	}

	for _, url := range order.AuthzURLs {
		if err := authorize(ctx, c, url, method); err != nil {
			return IssuedCertificate{}, explainError(err)
		}
	}

	if order, err = c.WaitOrder(ctx, order.URI); err != nil {
		return IssuedCertificate{}, explainError(err)
	}

	key, err := NewKey()
	if err != nil {
		return IssuedCertificate{}, err
	}

	csr, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{DNSNames: []string{name}}, key)
	if err != nil {
		return IssuedCertificate{}, err
	}

	chain, _, err := c.CreateCertFromOrder(ctx, order, csr, true)
	return IssuedCertificate{chain, key}, explainError(err)
}

// authorize proves control of a name by completing one of its challenges.
func authorize(ctx context.Context, c *acme.Client, url string, method challenge) error {
	authz, err := c.GetAuthorization(ctx, url)
	if err != nil || authz.Status == acme.StatusValid {
		return err
	}

	for _, ch := range authz.Challenges {
		if ch.Type != method.kind {
			continue
		}

		response, err := method.response(c, ch.Token)
		if err != nil {
			return err
		}
		if err := method.present(ctx, ch.Token, response); err != nil {
			return err
		}
		if _, err := c.Accept(ctx, ch); err != nil {
			return err
		}

		_, err = c.WaitAuthorization(ctx, url)
		return err
	}

	return fmt.Errorf("the server offers no %s challenge for %s", strings.ToUpper(method.kind), authz.Identifier.Value)
}
