package pki

import (
	"bytes"
	"cmp"
	"crypto"
	"crypto/x509"
	"encoding/asn1"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"orch/agent/lib/textfile"
)

// Pair is a certificate chain for a public port, with its private key.
type Pair struct {
	Chain []*x509.Certificate // leaf first; each certificate is signed by the next
	Key   crypto.Signer
	// HasRoot is set if the files had the root at which the chain ends.
	HasRoot bool
}

// ReadPair finds a certificate and its key in user-supplied files. They may be PEM or DER, in any
// order, combined or separate, and may have other systems' line endings and byte order marks.
// Errors say how to fix the input and never include key material.
func ReadPair(now time.Time, files ...[]byte) (Pair, error) {
	var f parsedFiles
	for _, b := range files {
		if err := f.addFile(b); err != nil {
			return Pair{}, err
		}
	}
	p, err := f.findPair(now)
	if err != nil {
		return Pair{}, err
	}
	if err := p.checkValidity(now); err != nil {
		return Pair{}, err
	}
	return p, CheckChain(p.Chain, now)
}

// maxChain exceeds the length of any chain that a CA issues.
const maxChain = 20

// parsedFiles collects the certificates and keys found in files.
type parsedFiles struct {
	certs []*x509.Certificate
	keys  []crypto.Signer
}

// addFile adds the contents of one file.
func (f *parsedFiles) addFile(b []byte) error {
	text := normalizePEM(textfile.Decode(b))
	if !bytes.Contains(text, []byte("-----BEGIN ")) {
		return f.addDER(b)
	}
	for {
		block, rest := pem.Decode(text)
		if block == nil {
			if bytes.Contains(rest, []byte("-----BEGIN ")) {
				return errors.New("the PEM file is damaged or truncated: copy it again with all its lines")
			}
			return nil
		}
		if err := f.addPEMBlock(block); err != nil {
			return err
		}
		text = rest
	}
}

// normalizePEM removes what copying adds to PEM: other line endings, indentation, and the quotes and escapes of an
// environment variable.
func normalizePEM(b []byte) []byte {
	text := strings.NewReplacer("\r\n", "\n", "\r", "\n", `\n`, "\n", `"`, "").Replace(string(b))
	lines := strings.Split(text, "\n")
	for i := range lines {
		lines[i] = strings.TrimSpace(lines[i])
	}
	return []byte(strings.Join(lines, "\n") + "\n")
}

func (f *parsedFiles) addPEMBlock(b *pem.Block) error {
	switch {
	case b.Type == "CERTIFICATE" || b.Type == "X509 CERTIFICATE":
		c, err := x509.ParseCertificate(b.Bytes)
		if err != nil {
			return fmt.Errorf("invalid certificate: %w", err)
		}
		f.certs = append(f.certs, c)
	case b.Type == "ENCRYPTED PRIVATE KEY" || b.Headers["DEK-Info"] != "":
		return errors.New("the key is protected by a password: remove it with 'openssl pkey -in KEY.pem -out PLAIN.pem'")
	case strings.HasSuffix(b.Type, "PRIVATE KEY"):
		k := parsePrivateKey(b.Bytes)
		if k == nil {
			return errors.New("the key is damaged or unsupported: expected an ECDSA, RSA or Ed25519 key")
		}
		f.keys = append(f.keys, k)
	case strings.HasSuffix(b.Type, "CERTIFICATE REQUEST"):
		return errors.New("this is a certificate signing request: pass the certificate that the CA issued for it")
	case strings.HasPrefix(b.Type, "PKCS7"):
		return errPKCS7
	}

	return nil // ignore parameters, public keys and other blocks
}

var (
	errPKCS7       = errors.New("this is a PKCS #7 file (.p7b): extract its certificates with 'openssl pkcs7 -print_certs -in FILE -out CERT.pem' (add -inform DER if it reports 'no start line')")
	errPKCS12      = errors.New("this is a PKCS #12 file (.pfx, .p12): extract its certificate and key with 'openssl pkcs12 -in FILE -nodes -out BOTH.pem'")
	errNoCertOrKey = errors.New("a file contains neither a certificate nor a key: pass CERT.pem and KEY.pem, in UTF-8")
)

// addDER adds the contents of a binary file.
func (f *parsedFiles) addDER(b []byte) error {
	if certs, err := x509.ParseCertificates(b); err == nil && len(certs) > 0 {
		f.certs = append(f.certs, certs...)
		return nil
	}
	if k := parsePrivateKey(b); k != nil {
		f.keys = append(f.keys, k)
		return nil
	}

	var outer asn1.RawValue
	if _, err := asn1.Unmarshal(b, &outer); err != nil || outer.Tag != asn1.TagSequence {
		return errNoCertOrKey
	}

	var version int
	var kind asn1.ObjectIdentifier
	if _, err := asn1.Unmarshal(outer.Bytes, &version); err == nil && version == 3 {
		return errPKCS12
	}
	if _, err := asn1.Unmarshal(outer.Bytes, &kind); err == nil {
		return errPKCS7
	}

	return errNoCertOrKey
}

// parsePrivateKey parses a PKCS #8, SEC 1 or PKCS #1 key. It returns nil if der is none of those.
func parsePrivateKey(der []byte) crypto.Signer {
	if k, err := x509.ParsePKCS8PrivateKey(der); err == nil {
		s, _ := k.(crypto.Signer)
		return s
	}
	if k, err := x509.ParseECPrivateKey(der); err == nil {
		return k
	}
	if k, err := x509.ParsePKCS1PrivateKey(der); err == nil {
		return k
	}
	return nil
}

// findPair finds a key and its matching certificate, and builds that certificate's chain.
func (f *parsedFiles) findPair(now time.Time) (Pair, error) {
	switch {
	case len(f.certs) > maxChain || len(f.keys) > maxChain:
		return Pair{}, fmt.Errorf("too many certificates (%d) or keys (%d): pass only the certificate for your names, its chain and its key", len(f.certs), len(f.keys))
	case len(f.certs) == 0 && len(f.keys) == 0:
		return Pair{}, errNoCertOrKey
	case len(f.keys) == 0:
		return Pair{}, errors.New("no private key found: also pass the key file")
	case len(f.certs) == 0:
		return Pair{}, errors.New("found a key but no certificate: also pass the certificate file")
	}

	// A renewal may have been appended to the file of the certificate that it replaces.
	candidates := slices.Clone(f.certs)
	slices.SortStableFunc(candidates, func(a, b *x509.Certificate) int {
		return cmp.Or(compareValidity(a, b, now), b.NotBefore.Compare(a.NotBefore), b.NotAfter.Compare(a.NotAfter))
	})

	for _, k := range f.keys {
		var matching []*x509.Certificate
		for _, c := range candidates {
			if public, ok := c.PublicKey.(interface{ Equal(crypto.PublicKey) bool }); ok && public.Equal(k.Public()) {
				matching = append(matching, c)
			}
		}
		if len(matching) > 0 {
			hasNames := func(c *x509.Certificate) bool { return len(c.DNSNames) > 0 }
			return f.pairOf(matching[max(slices.IndexFunc(matching, hasNames), 0)], k, now), nil
		}
	}

	return Pair{}, fmt.Errorf("the key does not match the certificate for %s: pass the key that the certificate was issued for",
		displayName(f.certs[0]))
}

func (f *parsedFiles) pairOf(leaf *x509.Certificate, k crypto.Signer, now time.Time) Pair {
	chain, root := f.buildChain(leaf, now)
	if len(chain) == 1 && root != nil && isFromPublicCA(leaf) {
		chain = append(chain, root) // shows CheckChain that a private root has copied the marks of a public CA
	}
	return Pair{Chain: chain, Key: k, HasRoot: root != nil}
}

func (p Pair) checkValidity(now time.Time) error {
	switch c := p.Chain[0]; {
	case len(c.DNSNames) == 0:
		return fmt.Errorf("certificate for %s has no DNS names, so browsers would reject it: request one that lists your host names",
			displayName(c))
	case now.After(c.NotAfter):
		return fmt.Errorf("certificate for %s expired on %s: renew it", displayName(c), c.NotAfter.Format(time.DateOnly))
	case isPremature(c, now):
		return fmt.Errorf("certificate for %s is not valid until %s: upload it then, or correct this host's clock",
			displayName(c), c.NotBefore.Format(time.DateTime))
	}
	return nil
}

// displayName returns the name by which users recognize a certificate.
func displayName(c *x509.Certificate) string {
	if len(c.DNSNames) > 0 {
		return c.DNSNames[0]
	}
	return fmt.Sprintf("%q", c.Subject.String())
}

// ReadRoots finds the certificates in a file, and returns them in PEM.
func ReadRoots(file []byte) ([]byte, error) {
	var f parsedFiles
	if err := f.addFile(file); err != nil {
		return nil, err
	}
	var out []byte
	for _, c := range f.certs {
		out = append(out, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Raw})...)
	}
	if len(f.certs) == 0 || len(f.certs) > maxChain {
		return nil, fmt.Errorf("the CA file contains %d certificates: pass only those that signed the server's certificate", len(f.certs))
	}
	return out, nil
}
