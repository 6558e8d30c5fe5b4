package pki

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"strings"
	"testing"
	"time"
	"unicode/utf16"
)

// newSignedPair creates a certificate signed by parent, or a self-signed one if parent is nil.
func newSignedPair(t testing.TB, name string, until time.Time, parent *Pair, hosts ...string) Pair {
	t.Helper()
	k, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	c := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: name}, DNSNames: hosts,
		NotBefore: time.Now().Add(-time.Hour), NotAfter: until, IsCA: len(hosts) == 0, BasicConstraintsValid: true,
	}
	issuer, signer := c, crypto.Signer(k)
	if parent != nil {
		issuer, signer = parent.Chain[0], parent.Key
	}
	der, err := x509.CreateCertificate(rand.Reader, c, issuer, k.Public(), signer)
	if err != nil {
		t.Fatal(err)
	}
	if c, err = x509.ParseCertificate(der); err != nil {
		t.Fatal(err)
	}
	return Pair{Chain: []*x509.Certificate{c}, Key: k}
}

func certPEM(pairs ...Pair) (out []byte) {
	for _, p := range pairs {
		out = append(out, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: p.Chain[0].Raw})...)
	}
	return out
}

func keyPEM(t testing.TB, p Pair) []byte {
	t.Helper()
	der, err := x509.MarshalPKCS8PrivateKey(p.Key)
	if err != nil {
		t.Fatal(err)
	}
	return pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})
}

func encodeUTF16(text []byte) []byte {
	out := []byte{0xff, 0xfe}
	for _, u := range utf16.Encode([]rune(string(text))) {
		out = append(out, byte(u), byte(u>>8))
	}
	return out
}

// TestReadPairAcceptsCommonFormats covers different orders, encodings and line endings, and the
// errors for unusable input.
func TestReadPairAcceptsCommonFormats(t *testing.T) {
	notAfter := time.Now().Add(1000 * time.Hour)
	root := newSignedPair(t, "root", notAfter, nil)
	intermediate := newSignedPair(t, "middle", notAfter, &root)
	leaf, other := newSignedPair(t, "", notAfter, &intermediate, "shop.example"), newSignedPair(t, "other", notAfter, nil, "other.example")
	certs, key := certPEM(leaf, intermediate), keyPEM(t, leaf)
	ecDER, err := x509.MarshalECPrivateKey(leaf.Key.(*ecdsa.PrivateKey))
	if err != nil {
		t.Fatal(err)
	}
	crlf := func(b []byte) []byte { return bytes.ReplaceAll(b, []byte("\n"), []byte("\r\n")) }
	for name, files := range map[string][][]byte{
		"standard":               {certs, key},
		"the key first":          {key, certs},
		"one file":               {append(bytes.Clone(key), certs...)},
		"a chain out of order":   {certPEM(root, intermediate, leaf), key},
		"unrelated certificates": {certPEM(other, leaf, intermediate, intermediate), key},
		"UTF-8 byte order mark":  {append([]byte("\xef\xbb\xbf"), certs...), key},
		"Windows":                {crlf(certs), append([]byte("\xef\xbb\xbf"), crlf(key)...)},
		"UTF-16":                 {encodeUTF16(certs), encodeUTF16(key)},
		"CR line endings":        {bytes.ReplaceAll(certs, []byte("\n"), []byte("\r")), key},
		"indented":               {bytes.ReplaceAll(certs, []byte("\n"), []byte("\n    ")), key},
		"environment value":      {[]byte(`"` + strings.ReplaceAll(string(certs), "\n", `\n`) + `"`), key},
		"DER":                    {append(bytes.Clone(leaf.Chain[0].Raw), intermediate.Chain[0].Raw...), ecDER},
		"surrounding text":       {append([]byte("subject=CN = shop.example\n"), certs...), append([]byte("-----BEGIN EC PARAMETERS-----\nBggqhkjOPQMBBw==\n-----END EC PARAMETERS-----\n"), pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Bytes: ecDER})...)},
	} {
		p, err := ReadPair(time.Now(), files...)
		if err != nil || len(p.Chain) != 2 || !p.Chain[0].Equal(leaf.Chain[0]) || !p.Chain[1].Equal(intermediate.Chain[0]) {
			t.Errorf("%s: got %d certificates, %v, want the leaf and the intermediate", name, len(p.Chain), err)
		}
	}
	for want, files := range map[string][][]byte{
		"does not match the certificate for shop.example": {certs, keyPEM(t, other)},
		"expired on":                     {certPEM(newSignedPair(t, "", time.Now().Add(-time.Minute), nil, "a.example")), nil},
		"no private key found":           {certs, certs},
		"found a key but no certificate": {key, key},
		"neither a certificate nor":      {[]byte("hello"), key},
		"protected by a password":        {certs, []byte("-----BEGIN ENCRYPTED PRIVATE KEY-----\nAAAA\n-----END ENCRYPTED PRIVATE KEY-----\n")},
		"certificate signing request":    {[]byte("-----BEGIN CERTIFICATE REQUEST-----\nAAAA\n-----END CERTIFICATE REQUEST-----\n"), key},
		"truncated":                      {certs[:len(certs)-40], key},
		"has no DNS names":               {certPEM(root), keyPEM(t, root)},
		"PKCS #12":                       {{0x30, 0x05, 2, 1, 3, 5, 0}},
		"PKCS #7":                        {{0x30, 0x03, 6, 1, 42}},
	} {
		if files[len(files)-1] == nil {
			old := newSignedPair(t, "", time.Now().Add(-time.Minute), nil, "a.example")
			files = [][]byte{certPEM(old), keyPEM(t, old)}
		}
		if _, err := ReadPair(time.Now(), files...); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("err = %v, want %s", err, want)
		}
	}
}

func FuzzReadPair(f *testing.F) {
	p := newSignedPair(f, "", time.Now().Add(time.Hour), nil, "shop.example")
	f.Add(certPEM(p), keyPEM(f, p))
	f.Add(p.Chain[0].Raw, encodeUTF16(keyPEM(f, p)))
	f.Add([]byte{0x30, 0x05, 2, 1, 3, 5, 0}, []byte("\xef\xbb\xbf-----BEGIN "))
	f.Fuzz(func(t *testing.T, a, b []byte) {
		p, err := ReadPair(time.Now(), a, b)
		if err == nil && (len(p.Chain) == 0 || p.Key == nil || len(p.Chain[0].DNSNames) == 0) {
			t.Fatalf("ReadPair = %+v, want a chain with DNS names and a key", p)
		}
	})
}
