package pki

import (
	"bytes"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

const cluster = "00112233445566778899aabbccddeeff"

func newCA(t testing.TB, cluster string) *CA {
	t.Helper()
	ca, err := NewCA(cluster, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	return ca
}

// issueCredentials returns credentials for identity, signed by ca at the given time, that also
// trust cas.
func issueCredentials(t testing.TB, ca *CA, identity Identity, at time.Time, cas ...*CA) *Credentials {
	t.Helper()
	key, err := NewKey()
	if err != nil {
		t.Fatal(err)
	}
	cert, err := ca.Sign(identity, key.Public(), at, NodeCertLifetime)
	if err != nil {
		t.Fatal(err)
	}
	c := Credentials{Cluster: identity.Cluster, Key: key, Cert: cert, CAs: []*x509.Certificate{ca.Cert}}
	for _, x := range cas {
		c.CAs = append(c.CAs, x.Cert)
	}
	out, err := c.Complete()
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// TestSignerTakesOnlyTheKey signs a request that also asks for names, an identity and CA rights.
func TestSignerTakesOnlyTheKey(t *testing.T) {
	ca := newCA(t, cluster)
	key, err := NewKey()
	if err != nil {
		t.Fatal(err)
	}
	csr, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{
		Subject: pkix.Name{CommonName: "node n1"}, DNSNames: []string{"evil"}, IPAddresses: []net.IP{{10, 0, 0, 1}},
		URIs:            []*url.URL{{Scheme: identityScheme, Host: cluster, Path: "/node/n1"}},
		ExtraExtensions: []pkix.Extension{{Id: []int{2, 5, 29, 19}, Critical: true, Value: []byte{0x30, 0x03, 0x01, 0x01, 0xff}}}, // a CA
	}, key)
	if err != nil {
		t.Fatal(err)
	}
	public, digest, err := ParseCSR(csr)
	if err != nil {
		t.Fatal(err)
	}
	now := time.Now()
	c, err := ca.Sign(Identity{Cluster: cluster, Node: "n2"}, public, now, NodeCertLifetime)
	if err != nil {
		t.Fatal(err)
	}
	id, err := IdentityOf(c)
	if want := (Identity{Cluster: cluster, Node: "n2", Key: digest}); err != nil || id != want {
		t.Errorf("identity %+v, %v, want %+v", id, err, want)
	}
	if c.IsCA || len(c.DNSNames)+len(c.IPAddresses) > 0 || c.Subject.CommonName != "node n2" || len(c.URIs) != 1 {
		t.Errorf("the certificate has fields from the request: subject = %+v", c.Subject)
	}
	if lifetime := c.NotAfter.Sub(now); lifetime > NodeCertLifetime || lifetime < NodeCertLifetime-time.Minute {
		t.Errorf("lifetime = %s, want the node certificate lifetime", lifetime)
	}
}

func TestInvalidRequestsAndIdentitiesAreRejected(t *testing.T) {
	key, err := NewKey()
	if err != nil {
		t.Fatal(err)
	}
	good, err := NewCSR(key)
	if err != nil {
		t.Fatal(err)
	}
	forged := bytes.Clone(good)
	forged[len(forged)-1] ^= 1
	rsaKey, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		t.Fatal(err)
	}
	other, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, rsaKey)
	if err != nil {
		t.Fatal(err)
	}
	for name, der := range map[string][]byte{
		"forged": forged, "another kind of key": other, "empty": nil, "longer": append(bytes.Clone(good), 0),
	} {
		if _, _, err := ParseCSR(der); err == nil {
			t.Errorf("%s: request accepted, want an error", name)
		}
	}
	for _, identity := range []Identity{
		{}, {Cluster: cluster}, {Cluster: cluster, Node: "../x"}, {Cluster: "x", Node: "n1"},
		{Cluster: cluster, Node: "a", User: "b"}, {Cluster: cluster, User: "a?role=admin"},
	} {
		if _, err := newCA(t, cluster).Sign(identity, key.Public(), time.Now(), NodeCertLifetime); err == nil {
			t.Errorf("invalid identity %+v was signed", identity)
		}
	}
}

func TestOpenCA(t *testing.T) {
	ca, other := newCA(t, cluster), newCA(t, cluster)
	b, err := ca.Key()
	if err != nil {
		t.Fatal(err)
	}
	if again, err := OpenCA(ca.Cert, b); err != nil || !again.key.Equal(ca.key) {
		t.Errorf("OpenCA: err = %v, want the original key", err)
	}
	if _, err := OpenCA(other.Cert, b); err == nil {
		t.Error("the key of another CA was accepted")
	}
	if _, err := OpenCA(ca.Cert, b[1:]); err == nil {
		t.Error("a damaged key was accepted")
	}
	if lifetime := time.Until(ca.Cert.NotAfter); lifetime < CALifetime-time.Minute || lifetime > CALifetime {
		t.Errorf("CA lifetime = %s, want ten years", lifetime)
	}
	// A CA created on a host whose clock is ahead must be valid for other nodes immediately.
	if ahead, err := NewCA(cluster, time.Now().Add(90*24*time.Hour)); err != nil || time.Now().Before(ahead.Cert.NotBefore) {
		t.Errorf("CA from a fast clock: NotBefore = %s, %v, want a time in the past", ahead.Cert.NotBefore, err)
	}
	if Digest(ca.Cert) == Digest(other.Cert) {
		t.Error("two CAs have the same digest")
	}
}

func TestPEMRoundTrip(t *testing.T) {
	ca := newCA(t, cluster)
	c := issueCredentials(t, ca, Identity{Cluster: cluster, Node: "n1"}, time.Now())
	certs, err := DecodeCerts(EncodeCerts(c.Cert, ca.Cert))
	if err != nil || len(certs) != 2 || !certs[0].Equal(c.Cert) || !certs[1].Equal(ca.Cert) {
		t.Errorf("DecodeCerts = %d certificates, %v, want both", len(certs), err)
	}
	b, err := EncodeKey(c.Key)
	if err != nil {
		t.Fatal(err)
	}
	if key, err := DecodeKey(b); err != nil || !key.Equal(c.Key) {
		t.Errorf("DecodeKey: err = %v, want the original key", err)
	}
	for name, bad := range map[string][]byte{
		"empty": nil, "text": []byte("hello"), "a key": b, "more": append(EncodeCerts(c.Cert), "x"...),
	} {
		if _, err := DecodeCerts(bad); !errors.Is(err, ErrPEM) {
			t.Errorf("DecodeCerts(%s): err = %v, want ErrPEM", name, err)
		}
	}
	for name, bad := range map[string][]byte{"empty": nil, "a certificate": EncodeCerts(c.Cert), "two": append(bytes.Clone(b), b...)} {
		if _, err := DecodeKey(bad); err == nil {
			t.Errorf("DecodeKey(%s) succeeded, want an error", name)
		}
	}
}

func TestMismatchedCredentialsAreRejected(t *testing.T) {
	ca, other := newCA(t, cluster), newCA(t, cluster)
	c := issueCredentials(t, ca, Identity{Cluster: cluster, Node: "n1"}, time.Now())
	key, err := NewKey()
	if err != nil {
		t.Fatal(err)
	}
	for name, bad := range map[string]Credentials{
		"no key":      {Cert: c.Cert, CAs: c.CAs},
		"another key": {Key: key, Cert: c.Cert, CAs: c.CAs},
		"another CA":  {Key: c.Key, Cert: c.Cert, CAs: []*x509.Certificate{other.Cert}},
		"no CA":       {Key: c.Key, Cert: c.Cert},
	} {
		if _, err := bad.Complete(); err == nil {
			t.Errorf("%s: credentials accepted, want an error", name)
		}
	}
	if c.Issuer() != Digest(ca.Cert) {
		t.Error("Issuer is not the digest of the signing CA")
	}
}

func TestIdentityOfRejectsMalformedURIs(t *testing.T) {
	ca := newCA(t, cluster)
	key, err := NewKey()
	if err != nil {
		t.Fatal(err)
	}
	for _, uri := range []string{
		"orch://" + cluster + "/node/n1?role=admin", "orch://" + cluster + "/node/n1/x", "orch://" + cluster + "/king/n1", "orch://" + cluster + "/node/",
		"http://" + cluster + "/node/n1", "orch://x@" + cluster + "/node/n1", "orch://" + cluster + ":1/node/n1", "orch:node", "orch://" + cluster + "/node/N1",
	} {
		u, err := url.Parse(uri)
		if err != nil {
			t.Fatal(err)
		}
		tpl, err := newTemplate(pkix.Name{CommonName: "x"}, time.Now(), time.Hour)
		if err != nil {
			t.Fatal(err)
		}
		tpl.URIs = []*url.URL{u}
		der, err := x509.CreateCertificate(rand.Reader, tpl, ca.Cert, key.Public(), ca.key)
		if err != nil {
			t.Fatal(err)
		}
		c, err := x509.ParseCertificate(der)
		if err != nil {
			continue // crypto/x509 already rejects it
		}
		if id, err := IdentityOf(c); !errors.Is(err, ErrIdentity) {
			t.Errorf("IdentityOf(%s) = %+v, %v, want ErrIdentity", uri, id, err)
		}
	}
}

func TestCheckPrivate(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "pki")
	file := filepath.Join(dir, "node.key")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		path string
		mode os.FileMode
		want string
	}{
		{dir, 0o700, ""}, {file, 0o600, ""}, {file, 0o400, ""}, {file, 0o640, "chmod 0600 " + file},
		{file, 0o604, "chmod 0600"}, {dir, 0o750, "chmod 0700 " + dir},
	} {
		if err := os.Chmod(c.path, c.mode); err != nil {
			t.Fatal(err)
		}
		switch err := CheckPrivate(c.path); {
		case c.want == "" && err != nil:
			t.Errorf("%s %04o: %v", c.path, c.mode, err)
		case c.want != "" && (!errors.Is(err, ErrPermissions) || !strings.Contains(err.Error(), c.want)):
			t.Errorf("%s %04o: %v, want %q", c.path, c.mode, err, c.want)
		}
	}
	if err := CheckPrivate(filepath.Join(dir, "none")); err == nil {
		t.Error("CheckPrivate accepted a missing file")
	}
}

// TestCertificateStaysValidThroughRenewals simulates three years in which every second renewal
// attempt fails.
func TestCertificateStaysValidThroughRenewals(t *testing.T) {
	ca := newCA(t, cluster)
	now := time.Now()
	end := now.Add(3 * 365 * 24 * time.Hour)
	identity := Identity{Cluster: cluster, Node: "n1"}
	cert := issueCredentials(t, ca, identity, now).Cert
	renewals, tries := 0, 0
	for now.Before(end) {
		now = now.Add(NextRenewalDelay(cert, 0.5, now))
		if now.After(cert.NotAfter) || now.Before(cert.NotBefore) {
			t.Fatalf("at %s the certificate (%s to %s) is not valid", now, cert.NotBefore, cert.NotAfter)
		}
		if tries++; tries%2 == 0 {
			cert = issueCredentials(t, ca, identity, now).Cert
			renewals++
		}
	}
	if renewals < 15 || renewals > 19 { // 1095 days at 60 to 68 days each
		t.Errorf("%d renewals in three years, want 15 to 19", renewals)
	}
	for _, jitter := range []float64{-1, 0, 1, 2} {
		if at := RenewAt(cert, jitter).Sub(cert.NotBefore); at < 60*24*time.Hour || at > 68*24*time.Hour {
			t.Errorf("jitter %v: renewed after %s, want 60 to 68 days", jitter, at)
		}
	}
}
