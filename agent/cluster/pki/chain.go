package pki

import (
	"bytes"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"fmt"
	"slices"
	"strings"
	"time"
)

// buildChain follows signatures from c towards the root, and prefers issuers that are valid at now.
// It omits the root, which clients already have.
func (f *parsedFiles) buildChain(
	c *x509.Certificate, now time.Time,
) (chain []*x509.Certificate, root *x509.Certificate) {
	candidates := slices.Clone(f.certs)
	slices.SortStableFunc(candidates, func(a, b *x509.Certificate) int { return compareValidity(a, b, now) })

	chain = []*x509.Certificate{c}
	for {
		last := chain[len(chain)-1]
		i := slices.IndexFunc(candidates, func(next *x509.Certificate) bool {
			return !isSelfIssued(next) && !slices.ContainsFunc(chain, next.Equal) && isIssuedBy(last, next)
		})
		if i < 0 {
			break
		}
		chain = append(chain, candidates[i])
	}

	for _, next := range candidates {
		if isSelfIssued(next) && isIssuedBy(chain[len(chain)-1], next) {
			return chain, next
		}
	}
	return chain, nil
}

// compareValidity sorts the certificates that are valid at now before the others.
func compareValidity(a, b *x509.Certificate, now time.Time) int {
	rank := func(c *x509.Certificate) int {
		if now.After(c.NotAfter) || isPremature(c, now) {
			return 1
		}
		return 0
	}
	return rank(a) - rank(b)
}

func isPremature(c *x509.Certificate, now time.Time) bool {
	return now.Before(c.NotBefore.Add(-2 * MaxSkew))
}

func isSelfIssued(c *x509.Certificate) bool { return bytes.Equal(c.RawIssuer, c.RawSubject) }

func isIssuedBy(c, issuer *x509.Certificate) bool { return c.CheckSignatureFrom(issuer) == nil }

// oidTransparency is the extension with the timestamps of Certificate Transparency (RFC 6962, 3.3).
var oidTransparency = asn1.ObjectIdentifier{1, 3, 6, 1, 4, 1, 11129, 2, 4, 2}

// browserForumPolicies is the prefix of the CA/Browser Forum's policies for servers.
const browserForumPolicies = "2.23.140.1."

// isFromPublicCA reports whether c has the marks of a CA that browsers trust. The root of such a CA
// never signs a server's certificate, so an intermediate is always needed.
func isFromPublicCA(c *x509.Certificate) bool {
	isTimestamp := func(e pkix.Extension) bool { return e.Id.Equal(oidTransparency) }
	isPublicPolicy := func(p x509.OID) bool { return strings.HasPrefix(p.String(), browserForumPolicies) }
	hasMarks := slices.ContainsFunc(c.Extensions, isTimestamp) || slices.ContainsFunc(c.Policies, isPublicPolicy)
	return hasMarks && !isSelfIssued(c)
}

// CheckChain returns an error if clients reject a chain at now because of the leaf's issuer.
func CheckChain(chain []*x509.Certificate, now time.Time) error {
	leaf := chain[0]
	if len(chain) == 1 && isFromPublicCA(leaf) {
		return missingIntermediateError(leaf)
	}
	if len(chain) > 1 && now.After(chain[1].NotAfter) {
		return fmt.Errorf("the intermediate %q of the certificate for %s expired on %s: "+
			"upload the certificate with the CA's current chain",
			leaf.Issuer, displayName(leaf), chain[1].NotAfter.Format(time.DateOnly))
	}
	return nil
}

func missingIntermediateError(leaf *x509.Certificate) error {
	return fmt.Errorf("the certificate for %s lacks its intermediate %q, so clients reject it: "+
		"upload it with the CA's chain, as in fullchain.pem", displayName(leaf), leaf.Issuer)
}

// CheckIssuerAmong returns an error if p has no intermediate, although one of the given ones has signed it.
func (p Pair) CheckIssuerAmong(intermediates []*x509.Certificate) error {
	leaf := p.Chain[0]
	if len(p.Chain) > 1 || p.HasRoot {
		return nil
	}
	for _, c := range intermediates {
		if !isSelfIssued(c) && bytes.Equal(leaf.RawIssuer, c.RawSubject) && isIssuedBy(leaf, c) {
			return missingIntermediateError(leaf)
		}
	}
	return nil
}

// ChainWarning returns a text for the user if p may lack an intermediate, and otherwise "". The files
// cannot show whether an absent issuer is the root of a private CA, which clients already have.
func (p Pair) ChainWarning(now time.Time) string {
	leaf, last := p.Chain[0], p.Chain[len(p.Chain)-1]
	isPrivateChain := len(p.Chain) > 1 && !isFromPublicCA(leaf)
	if p.HasRoot || isSelfIssued(last) || isPrivateChain {
		return ""
	}

	options := x509.VerifyOptions{CurrentTime: now, Intermediates: x509.NewCertPool()}
	for _, c := range p.Chain[1:] {
		options.Intermediates.AddCert(c)
	}
	if _, err := leaf.Verify(options); err == nil {
		return ""
	}

	return fmt.Sprintf("the chain ends before its issuer %q, so only clients that have that CA accept it; "+
		"if that is an intermediate, upload the certificate again with the whole chain, as in fullchain.pem",
		last.Issuer)
}
