package certificates

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"orch/agent/cluster/pki"
	"orch/fsm"
	"orch/fsm/appspec"
	"orch/proxy"
	"orch/scripts/testkit/testutil"
)

type testCert struct {
	*x509.Certificate
	key *ecdsa.PrivateKey
}

// issue returns a certificate for shop.test if name is that host, and otherwise a CA. Without a parent,
// it is self-signed. The options may change the template and the key.
func issue(t *testing.T, name string, parent *testCert, options ...func(*testCert)) *testCert {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	c := &testCert{key: key, Certificate: &x509.Certificate{
		Subject: pkix.Name{CommonName: name}, IsCA: name != "shop.test", BasicConstraintsValid: true,
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(1000 * time.Hour),
	}}
	if !c.IsCA {
		c.DNSNames = []string{name}
	}
	for _, option := range options {
		option(c)
	}
	if parent == nil {
		parent = c
	}

	der, err := x509.CreateCertificate(rand.Reader, c.Certificate, parent.Certificate, c.key.Public(), parent.key)
	if err != nil {
		t.Fatal(err)
	}
	if c.Certificate, err = x509.ParseCertificate(der); err != nil {
		t.Fatal(err)
	}
	return c
}

func withKeyOf(other *testCert) func(*testCert) { return func(c *testCert) { c.key = other.key } }

func expiringIn(d time.Duration) func(*testCert) {
	return func(c *testCert) { c.NotAfter = time.Now().Add(d) }
}

func fromPublicCA(c *testCert) {
	domainValidated, _ := x509.ParseOID("2.23.140.1.2.1")
	c.Policies = []x509.OID{domainValidated}
}

// pemFiles returns a file with the certificates, and one with the key of the first.
func pemFiles(t *testing.T, chain ...*testCert) [][]byte {
	t.Helper()
	var certs []byte
	for _, c := range chain {
		certs = append(certs, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Raw})...)
	}
	key, err := x509.MarshalPKCS8PrivateKey(chain[0].key)
	if err != nil {
		t.Fatal(err)
	}
	return [][]byte{certs, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})}
}

// upload stores the certificates in v, which is the state of c.
func upload(t *testing.T, c *Service, v *fsm.State, chain ...*testCert) {
	t.Helper()
	put, err := c.Pair(pemFiles(t, chain...))
	if err != nil {
		t.Fatal(err)
	}
	next, _, err := fsm.Apply(v, v.Applied+1, 1, time.Now().UnixMilli(), put)
	if err != nil {
		t.Fatal(err)
	}
	*v = *next
}

func TestLatestUploadWithTheSameKeyIsServed(t *testing.T) {
	root := issue(t, "root", nil)
	middle := issue(t, "middle", root)
	expiredMiddle := issue(t, "middle", root, withKeyOf(middle), expiringIn(-time.Minute))
	old := issue(t, "shop.test", middle, expiringIn(time.Hour))
	renewed := issue(t, "shop.test", middle, withKeyOf(old))
	expired := issue(t, "shop.test", middle, withKeyOf(old), expiringIn(-time.Minute))

	c, v := newTestCertificateService()
	for _, step := range []struct {
		name        string
		files, want []*testCert
	}{
		{"first upload", []*testCert{old}, []*testCert{old}},
		{"renewal", []*testCert{renewed}, []*testCert{renewed}},
		{"added intermediate", []*testCert{renewed, middle}, []*testCert{renewed, middle}},
		{"earlier certificate", []*testCert{old, middle}, []*testCert{old, middle}},
		{"appended renewals", []*testCert{expired, old, expiredMiddle, renewed, middle}, []*testCert{renewed, middle}},
	} {
		upload(t, c, v, step.files...)
		served := c.ProxyCertificates(v).Certificates[0].Certificate.Certificate
		if !slices.EqualFunc(served, step.want, func(der []byte, c *testCert) bool { return bytes.Equal(der, c.Raw) }) {
			t.Errorf("%s: the proxy got another chain", step.name)
		}
	}
}

func TestUploadOfAnACMECertificateCountsAsUploaded(t *testing.T) {
	c, v := newTestCertificateService()
	put := ownCertificate(t, c, "shop.test")
	for _, own := range []bool{false, true} {
		v.Certificates = []fsm.Certificate{{Names: put.Names, Uploaded: own, Pair: put.Pair}}
		if got := c.ProxyCertificates(v).Certificates[0].Uploaded; got != own {
			t.Errorf("own = %t, want %t", got, own)
		}
	}
}

func TestIncompleteChains(t *testing.T) {
	root := issue(t, "root", nil)
	middle, known := issue(t, "middle", root), issue(t, "known", root)
	lower, expired := issue(t, "lower", middle), issue(t, "expired", root, expiringIn(-time.Minute))
	leaf := func(parent *testCert, options ...func(*testCert)) *testCert {
		return issue(t, "shop.test", parent, options...)
	}

	c, v := newTestCertificateService()
	upload(t, c, v, leaf(known), known)
	for name, tc := range map[string]struct {
		files []*testCert
		want  string
	}{
		"self-signed":                     {[]*testCert{leaf(nil)}, "accepted"},
		"private root, given":             {[]*testCert{leaf(root), root}, "accepted"},
		"private root, not given":         {[]*testCert{leaf(root)}, "warning"},
		"private root with public marks":  {[]*testCert{leaf(root, fromPublicCA), root}, "accepted"},
		"private chain":                   {[]*testCert{leaf(middle), middle}, "accepted"},
		"private, no intermediate":        {[]*testCert{leaf(middle)}, "warning"},
		"private, only the root":          {[]*testCert{leaf(middle), root}, "warning"},
		"renewal drops the intermediate":  {[]*testCert{leaf(known)}, "refused"},
		"public chain":                    {[]*testCert{leaf(middle, fromPublicCA), middle, root}, "accepted"},
		"public, no intermediate":         {[]*testCert{leaf(middle, fromPublicCA)}, "refused"},
		"public, wrong intermediate":      {[]*testCert{leaf(middle, fromPublicCA), known}, "refused"},
		"public, one of two intermediate": {[]*testCert{leaf(lower, fromPublicCA), lower}, "warning"},
		"expired intermediate":            {[]*testCert{leaf(expired), expired}, "refused"},
	} {
		files, got := pemFiles(t, tc.files...), "accepted"
		_, err := c.Pair(files)
		if err != nil {
			got = "refused"
		} else if c.ChainWarning(files) != "" {
			got = "warning"
		}
		if got != tc.want {
			t.Errorf("%s: %s (%v), want %s", name, got, err, tc.want)
		}
	}
}

func TestStatusReportsAnIntermediateThatExpires(t *testing.T) {
	middle := issue(t, "middle", issue(t, "root", nil), expiringIn(time.Hour))
	c, v := newTestCertificateService()
	upload(t, c, v, issue(t, "shop.test", middle), middle)

	if got := Impairments(v, time.Now()); len(got) != 0 {
		t.Errorf("impairments = %+v, want none yet", got)
	}
	if got := Impairments(v, time.Now().Add(2*time.Hour)); len(got) != 1 || got[0].Subject != "shop.test/chain" {
		t.Errorf("impairments = %+v, want one for the chain", got)
	}
}

// No order has failed while the server's rate limit pauses all of them.
func TestStatusReportsAnExpiredCertificateWhoseOrderWaits(t *testing.T) {
	now := time.Now()
	v := &fsm.State{
		ACME:         fsm.ACME{Directory: "https://acme.example", PausedUntil: now.Add(time.Hour).UnixMilli()},
		Services:     []fsm.Service{{Name: "shop", Spec: appspec.Spec{Hosts: []string{"shop.test"}}}},
		Certificates: []fsm.Certificate{{Names: []string{"shop.test"}, Pair: fsm.KeyPair{Until: now.UnixMilli()}}},
	}
	if got := Impairments(v, now); len(got) != 1 || !strings.Contains(got[0].Reason, "shop.test expired at") {
		t.Errorf("impairments = %+v, want the expiry", got)
	}
}

func newTestReporter(c *Service) Reporter {
	cfg := proxy.Default()
	cfg.Logger = slog.New(slog.DiscardHandler)
	return Reporter{c, &Listener{Addr: "127.0.0.1:443", Proxy: proxy.New(cfg, nil, nil)}}
}

func TestCertificateThatCannotBeLoadedIsReportedUntilItLoads(t *testing.T) {
	c, v := newTestCertificateService()
	upload(t, c, v, issue(t, "shop.test", nil))
	r, rightKey := newTestReporter(c), c.ClusterKey

	c.ClusterKey = pki.NewSealKey
	c.ProxyCertificates(v)
	if got := r.Impairments(); len(got) != 1 || len(r.Report().Failures) != 1 {
		t.Errorf("with a wrong cluster key: impairments = %+v, want one, also in the report", got)
	}

	c.ClusterKey = rightKey
	if served := c.ProxyCertificates(v).Certificates; len(served) != 1 || len(r.Impairments()) != 0 {
		t.Errorf("with the right key: %d served, impairments = %+v, want one and none", len(served), r.Impairments())
	}
}

func TestExpiredCertificateFileIsReportedWhileItIsServed(t *testing.T) {
	dir := t.TempDir()
	names := []string{filepath.Join(dir, "cert.pem"), filepath.Join(dir, "key.pem")}
	for i, content := range pemFiles(t, issue(t, "shop.test", nil, expiringIn(-time.Minute))) {
		if err := os.WriteFile(names[i], content, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	plain, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	l, err := proxy.NewTLSListener(plain, names[0], names[1], os.ReadFile)
	if err != nil {
		t.Fatal(err)
	}

	c, v := newTestCertificateService()
	r := newTestReporter(c)
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- r.Listener.Proxy.Run(ctx, l) }()
	t.Cleanup(func() { stop(); <-ended })
	testutil.WaitFor(t, "the port is served", r.Listener.Proxy.ServesTLS)

	if got := r.Impairments(); len(got) != 1 || got[0].Subject != "--tls-cert" {
		t.Errorf("impairments = %+v, want one for the file", got)
	}

	upload(t, c, v, issue(t, "shop.test", nil))
	r.Listener.Proxy.SetTable(proxy.Table{TLS: c.ProxyCertificates(v)})
	if got := r.Impairments(); len(got) != 0 {
		t.Errorf("after an upload for its name: impairments = %+v, want none", got)
	}
}
