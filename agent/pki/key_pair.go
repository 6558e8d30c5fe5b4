package pki

import (
	"bytes"
	"crypto"
	"crypto/x509"
	"encoding/asn1"
	"encoding/binary"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode/utf16"
)

// Pair is a certificate for a public port, with its key.
type Pair struct {
	Chain []*x509.Certificate // that of the names first, then each by whom the one before is signed
	Key   crypto.Signer
}

// ReadPair finds a certificate and its key in files as people have them: PEM or DER, in any
// order, together or apart, with the line ends and the marks of other systems. What can not be
// used is refused with what to do. No error shows any of a key.
func ReadPair(now time.Time, files ...[]byte) (Pair, error) {
	var f parsedFiles
	for _, b := range files {
		if err := f.addFile(b); err != nil {
			return Pair{}, err
		}
	}
	p, err := f.findPair()
	if err != nil {
		return Pair{}, err
	}
	return p, p.checkValidity(now)
}

// maxChain is more than any authority gives with a certificate.
const maxChain = 20

// parsedFiles is what files hold.
type parsedFiles struct {
	certs []*x509.Certificate
	keys  []crypto.Signer
}

// addFile takes what one file holds.
func (f *parsedFiles) addFile(b []byte) error {
	text := normalizeText(b)
	if !bytes.Contains(text, []byte("-----BEGIN ")) {
		return f.addDER(b)
	}
	for {
		block, rest := pem.Decode(text)
		if block == nil {
			if bytes.Contains(rest, []byte("-----BEGIN ")) {
				return errors.New("a part of a PEM file is damaged or cut off: copy the file anew, with all its lines")
			}
			return nil
		}
		if err := f.addPEMBlock(block); err != nil {
			return err
		}
		text = rest
	}
}

// normalizeText is a text as Unix would have saved it.
func normalizeText(b []byte) []byte {
	for _, order := range []binary.ByteOrder{binary.LittleEndian, binary.BigEndian} {
		if len(b) > 1 && order.Uint16(b) == 0xfeff {
			units := make([]uint16, len(b)/2)
			for i := range units {
				units[i] = order.Uint16(b[2*i:])
			}
			b = []byte(string(utf16.Decode(units)))
			break
		}
	}
	text := string(bytes.TrimPrefix(b, []byte("\xef\xbb\xbf")))
	text = strings.NewReplacer("\r\n", "\n", "\r", "\n", `\n`, "\n", `"`, "").Replace(text) // also as a value of an environment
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
			return fmt.Errorf("a certificate is damaged: %w", err)
		}
		f.certs = append(f.certs, c)
	case b.Type == "ENCRYPTED PRIVATE KEY" || b.Headers["DEK-Info"] != "":
		return errors.New("the key has a password: take it off with 'openssl pkey -in KEY.pem -out PLAIN.pem'")
	case strings.HasSuffix(b.Type, "PRIVATE KEY"):
		k := parsePrivateKey(b.Bytes)
		if k == nil {
			return errors.New("the key is damaged, or of a kind that TLS has no use for: an ECDSA, RSA or Ed25519 key is needed")
		}
		f.keys = append(f.keys, k)
	case strings.HasSuffix(b.Type, "CERTIFICATE REQUEST"):
		return errors.New("this is the request for a certificate: give the file that the authority has made of it")
	case strings.HasPrefix(b.Type, "PKCS7"):
		return errPKCS7
	}
	return nil // parameters, public keys and the like
}

var (
	errPKCS7       = errors.New("this is a PKCS #7 file (.p7b): 'openssl pkcs7 -print_certs -in FILE -out CERT.pem' gives the certificates in it (with -inform DER if it says 'no start line')")
	errPKCS12      = errors.New("this is a PKCS #12 file (.pfx, .p12): 'openssl pkcs12 -in FILE -nodes -out BOTH.pem' gives the certificate and the key in it")
	errNoCertOrKey = errors.New("a file holds neither a certificate nor a key: give CERT.pem and KEY.pem")
)

// addDER reads a file that is no text.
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

// parsePrivateKey reads a key in any of the forms that there are; nil is none.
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

// findPair finds the key that fits a certificate, and puts the others in order.
func (f *parsedFiles) findPair() (Pair, error) {
	switch {
	case len(f.certs) > maxChain || len(f.keys) > maxChain:
		return Pair{}, fmt.Errorf("there are %d certificates and %d keys: give the one for your names, and those that it came with", len(f.certs), len(f.keys))
	case len(f.certs) == 0 && len(f.keys) == 0:
		return Pair{}, errNoCertOrKey
	case len(f.keys) == 0:
		return Pair{}, errors.New("there is no key: give the file with the private key too")
	case len(f.certs) == 0:
		return Pair{}, errors.New("there is a key, and no certificate: give the file with the certificate too")
	}
	for _, k := range f.keys {
		for _, c := range f.certs {
			if own, ok := c.PublicKey.(interface{ Equal(crypto.PublicKey) bool }); ok && own.Equal(k.Public()) {
				return Pair{f.buildChain(c), k}, nil
			}
		}
	}
	return Pair{}, fmt.Errorf("the key does not belong to the certificate for %s: give the one that it was made with", displayName(f.certs[0]))
}

// buildChain follows the signatures from a certificate up to the root, which clients have themselves.
func (f *parsedFiles) buildChain(c *x509.Certificate) []*x509.Certificate {
	chain := []*x509.Certificate{c}
	for {
		i := slices.IndexFunc(f.certs, func(next *x509.Certificate) bool {
			root := bytes.Equal(next.RawIssuer, next.RawSubject)
			return !root && !slices.ContainsFunc(chain, next.Equal) && chain[len(chain)-1].CheckSignatureFrom(next) == nil
		})
		if i < 0 {
			return chain
		}
		chain = append(chain, f.certs[i])
	}
}

func (p Pair) checkValidity(now time.Time) error {
	switch c := p.Chain[0]; {
	case len(c.DNSNames) == 0:
		return fmt.Errorf("the certificate for %s names no host (DNS) that browsers would take it for: have one made with the names in it", displayName(c))
	case now.After(c.NotAfter):
		return fmt.Errorf("the certificate for %s has ended on %s: have it renewed", displayName(c), c.NotAfter.Format(time.DateOnly))
	case now.Before(c.NotBefore.Add(-2 * MaxSkew)):
		return fmt.Errorf("the certificate for %s holds from %s on only: put it then, or set this machine's clock", displayName(c), c.NotBefore.Format(time.DateTime))
	}
	return nil
}

// displayName is what a person knows a certificate by.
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
		return nil, fmt.Errorf("there are %d certificates in the file of the CA: give the one, or the few, that the server's is signed by", len(f.certs))
	}
	return out, nil
}
