// Package certificates gets and serves the TLS certificates of the public port, and decrypts those that
// containers get as files. Their private keys are encrypted before they enter the state.
package certificates

import (
	"context"
	"crypto"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net/mail"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"orch/agent/api"
	"orch/agent/cluster/pki"
	"orch/agent/control"
	"orch/agent/network/acme"
	"orch/fsm"
	"orch/fsm/appspec"
)

// Service manages the TLS certificates of the public port. It encrypts and decrypts
// their private keys and talks to the ACME server.
type Service struct {
	Version    string
	State      func() *fsm.State
	ClusterKey func() []byte
	Logger     *slog.Logger
	// PresentDNS publishes the response to a DNS-01 challenge. It always returns a cleanUp to call.
	PresentDNS func(ctx context.Context, name, value string) (cleanUp func(), err error)

	loaded atomic.Pointer[loadedCertificates] // nil without certificates
}

// CertificatePurpose binds a sealed private key to its names.
func CertificatePurpose(names []string) string { return "certificate " + strings.Join(names, ",") }

// AccountPurpose binds a sealed account key to its ACME server.
func AccountPurpose(directory string) string { return "acme " + directory }

func (c *Service) decryptKey(purpose, sealed string) (crypto.Signer, error) {
	der, err := pki.OpenText(c.ClusterKey(), purpose, sealed)
	if err != nil {
		return nil, err
	}
	k, err := x509.ParsePKCS8PrivateKey([]byte(der))
	if s, ok := k.(crypto.Signer); ok {
		return s, nil
	}
	return nil, fmt.Errorf("%s: unusable private key: %w", purpose, err)
}

func (c *Service) encryptKey(purpose string, k crypto.Signer) (string, error) {
	if c.ClusterKey() == nil {
		return "", fmt.Errorf("%w: run 'orchctl init', or 'orchctl join'", api.ErrNotMember)
	}
	der, err := x509.MarshalPKCS8PrivateKey(k)
	if err != nil {
		return "", err
	}
	return pki.SealText(c.ClusterKey(), purpose, string(der))
}

// encryptPair converts a certificate chain and its key to the form that the state stores.
func (c *Service) encryptPair(names []string, chain []*x509.Certificate, k crypto.Signer) (p fsm.KeyPair, err error) {
	leaf := chain[0]
	p = fsm.KeyPair{Issuer: leaf.Issuer.CommonName, From: leaf.NotBefore.UnixMilli(), Until: leaf.NotAfter.UnixMilli()}
	if p.Issuer == "" {
		p.Issuer = leaf.Issuer.String()
	}
	for _, link := range chain {
		p.Chain = append(p.Chain, link.Raw...)
	}
	p.Key, err = c.encryptKey(CertificatePurpose(names), k)
	return p, err
}

// Pair parses an uploaded certificate and key, and returns the command that stores them.
func (c *Service) Pair(files [][]byte) (fsm.PutCertificate, error) {
	pair, err := pki.ReadPair(time.Now(), files...)
	if err != nil {
		return fsm.PutCertificate{}, fmt.Errorf("%w: %w", api.ErrBadRequest, err)
	}
	if err := pair.CheckIssuerAmong(storedIntermediates(c.State())); err != nil {
		return fsm.PutCertificate{}, fmt.Errorf("%w: %w", api.ErrBadRequest, err)
	}

	var names []string
	for _, name := range pair.Chain[0].DNSNames {
		if name = appspec.NormalHost(name); appspec.ValidHost(name) {
			names = append(names, name)
		}
	}
	slices.Sort(names)

	names = slices.Compact(names)
	if len(names) == 0 {
		return fsm.PutCertificate{}, fmt.Errorf("%w: the certificate is for %q, but no service can have such a host name",
			api.ErrBadRequest, pair.Chain[0].DNSNames)
	}

	p, err := c.encryptPair(names, pair.Chain, pair.Key)
	return fsm.PutCertificate{Names: names, Pair: p}, err
}

// acmeServer returns a client for the ACME server of an account.
func (c *Service) acmeServer(a fsm.ACME, k crypto.Signer) acme.Server {
	return acme.Server{Directory: a.Directory, Roots: a.Roots, Key: k, Agent: "orchd/" + c.Version}
}

// Account registers an ACME account, or returns the terms of service if they have not been
// accepted. An existing account keeps its key.
func (c *Service) Account(ctx context.Context, a api.ACMEAccount) (set fsm.SetACME, terms string, err error) {
	bad := func(err error) (fsm.SetACME, string, error) {
		return set, "", fmt.Errorf("%w: %w", api.ErrBadRequest, err)
	}

	set.ACME = fsm.ACME{Mail: a.Mail}
	if set.ACME.Directory, err = acme.DirectoryURL(a.Server); err != nil {
		return bad(err)
	}
	if _, err := mail.ParseAddress(a.Mail); a.Mail != "" && err != nil {
		return bad(fmt.Errorf("--mail %q: expected an address like name@example.com", a.Mail))
	}

	if len(a.Roots) > 0 {
		if set.ACME.Roots, err = pki.ReadRoots(a.Roots); err != nil {
			return bad(fmt.Errorf("--ca: %w", err))
		}
	}

	binding, err := acme.ParseBinding(a.EABKeyID, a.EABHMACKey)
	if err != nil {
		return bad(err)
	}

	k, err := acme.NewKey()
	if old := c.State().ACME; old.Directory == set.ACME.Directory {
		set.ACME.Key = old.Key
		k, err = c.decryptKey(AccountPurpose(old.Directory), old.Key)
	} else if err == nil {
		set.ACME.Key, err = c.encryptKey(AccountPurpose(set.ACME.Directory), k)
	}
	if err != nil {
		return set, "", err
	}

	s := c.acmeServer(set.ACME, k)
	s.Binding = binding // used once, and never stored

	if !a.Agree {
		terms, err = s.Terms(ctx)
	} else {
		err = s.Register(ctx, a.Mail)
	}
	if err != nil {
		return bad(fmt.Errorf("%s: %w", set.ACME.Directory, err))
	}

	return set, terms, nil
}

// usesDNS reports whether the current order for a name uses DNS-01. Failed orders alternate with
// HTTP-01 where that is possible, so that a revoked token does not stop those renewals.
func usesDNS(v *fsm.State, name string) bool {
	if strings.HasPrefix(name, "*") {
		return true
	}
	x, _ := v.Certificate(name)
	fallsBackToHTTP := x.Reason != "" && x.Tries%2 != 1
	return v.DNS.Login.Covers(name) && !fallsBackToHTTP
}

func (c *Service) obtain(ctx context.Context, s acme.Server, name string, present control.Present) (acme.IssuedCertificate, error) {
	if !usesDNS(c.State(), name) {
		return s.Obtain(ctx, name, present)
	}
	cleanUp := func() {}
	defer func() { cleanUp() }()
	return s.ObtainByDNS(ctx, name, func(ctx context.Context, _, value string) (err error) {
		cleanUp, err = c.PresentDNS(ctx, name, value)
		return err
	})
}

// Issue implements control.Issuer.
func (c *Service) Issue(ctx context.Context, a fsm.ACME, name string, present control.Present) (p fsm.KeyPair, wait time.Duration, err error) {
	k, err := c.decryptKey(AccountPurpose(a.Directory), a.Key)
	if err != nil {
		return p, 0, err
	}

	issued, err := c.obtain(ctx, c.acmeServer(a, k), name, present)
	if l := (*acme.RateLimitError)(nil); errors.As(err, &l) {
		wait = l.Wait
	}
	if err != nil {
		return p, wait, err
	}

	var chain []*x509.Certificate
	for _, der := range issued.Chain {
		link, err := x509.ParseCertificate(der)
		if err != nil {
			return p, 0, fmt.Errorf("the ACME server returned an invalid certificate: %w", err)
		}
		chain = append(chain, link)
	}

	p, err = c.encryptPair([]string{name}, chain, issued.Key)
	return p, 0, err
}
