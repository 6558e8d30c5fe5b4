package proxy

import (
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"orch/scripts/testkit/testutil"
)

// certificateOf returns a table certificate for names with the given remaining lifetime.
func certificateOf(t *testing.T, own bool, serial int64, lifetime time.Duration, names ...string) Certificate {
	t.Helper()
	cert, key := writeCertFilesFor(t, t.TempDir(), serial, lifetime, names...)
	pair, err := tls.LoadX509KeyPair(cert, key)
	if err != nil {
		t.Fatal(err)
	}
	return Certificate{Names: names, Uploaded: own, Certificate: pair}
}

// TestCertificatePrecedence checks the order: uploaded, then files, then ACME. Exact names win over
// wildcards, and valid certificates over expired ones.
func TestCertificatePrecedence(t *testing.T) {
	p := New(Config{Node: "n1"}, nodeTurns{&turnCounter{}, "n1"}, &suspectRecorder{})
	cert, key := writeCertFilesFor(t, t.TempDir(), 1, time.Hour, "files.example", "both.example", "*.wide.example")
	files := &certFiles{certFile: cert, keyFile: key, read: os.ReadFile}
	serial := func(name string, f *certFiles) int64 {
		t.Helper()
		c, err := p.selectCertificate(name, f)
		if err != nil {
			t.Fatal(err)
		}
		if c == nil {
			return 0
		}
		return c.Leaf.SerialNumber.Int64()
	}
	if serial("a.example", nil) != 0 || serial("a.example", files) != 1 {
		t.Error("without TLS material, want the certificate from the files or none")
	}
	p.SetTable(Table{TLS: &TLSMaterial{Certificates: []Certificate{
		certificateOf(t, false, 2, time.Hour, "acme.example"), certificateOf(t, false, 3, time.Hour, "both.example"),
		certificateOf(t, true, 4, time.Hour, "*.own.example"), certificateOf(t, true, 5, time.Hour, "a.own.example"), certificateOf(t,
			false, 6, time.Hour, "b.own.example"),
		certificateOf(t, true, 7, -time.Hour, "old.example"), certificateOf(t, false, 8, time.Hour, "old.example"),
		certificateOf(t, true, 9, -time.Hour, "c.own.example"), certificateOf(t, true, 10, -time.Hour, "gone.example"),
	}}})
	for name, want := range map[string]int64{
		"acme.example": 2, "ACME.example.": 2, "both.example": 1, "x.wide.example": 1, "a.own.example": 5, "b.own.example": 4, "c.own.example": 4,
		"old.example": 8, "gone.example": 1, "a.b.own.example": 1, "": 1, "unknown.example": 1,
	} {
		if got := serial(name, files); got != want {
			t.Errorf("%q: certificate = %d, want %d", name, got, want)
		}
	}
	if serial("unknown.example", nil) != 0 || serial("gone.example", nil) != 10 {
		t.Error("without files, want no certificate for an unknown name and the expired one for its own name")
	}
}

// TestAddingTLSListenerEnablesRedirects adds a TLS listener to a running proxy. Only then are
// requests redirected, only for names with a valid certificate, and never for liveness checks or
// ACME challenges.
func TestAddingTLSListenerEnablesRedirects(t *testing.T) {
	forEachPlainPair(t, testAddingTLSListenerEnablesRedirects)
}

func testAddingTLSListenerEnablesRedirects(t *testing.T, pp protocolPair) {
	table := actsTable(1, pp.startRow(t, 1, func(w http.ResponseWriter, r *http.Request) {
		io.WriteString(w, "service "+r.URL.Path)
	}))
	table.TLS = &TLSMaterial{
		Certificates: []Certificate{
			certificateOf(t, false, 2, time.Hour, "acme.example"),
			certificateOf(t, false, 3, -time.Hour, "old.example"),
		},
		KeyAuthorizations: map[string]string{"tok": "tok.thumb"},
	}
	p := startProxyWith(t, Config{Node: "n1"}, &turnCounter{}, table)
	send := func(host, path, want string, header ...string) {
		t.Helper()
		resp, body := pp.do(t, "GET", p.url+path, "", append(header, "Host", host)...)
		if got := strings.TrimSpace(resp.Status[:4] + resp.Header.Get("Location") + body); got != want {
			t.Errorf("%s%s: %q, want %q", host, path, got, want)
		}
	}
	send("acme.example", "/x", "200 service /x")
	l, err := Listen(t.Context(), "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	secure, err := NewTLSListener(l, "", "", nil)
	if err != nil {
		t.Fatal(err)
	}
	if err := p.AddListener(t.Context(), secure); err != nil {
		t.Fatal(err)
	}
	testutil.WaitFor(t, "the TLS listener is registered", func() bool { return p.tlsEndpoint.Load() != nil })
	_, port, err := net.SplitHostPort(l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	send("Acme.example:80", "/x%2Fy?q=%31&r", "308 https://acme.example:"+port+"/x%2Fy?q=%31&r")
	send("acme.example", "/x", "200 service /x", "X-Forwarded-Proto", "https")
	send("old.example", "/x", "200 service /x")
	send("other.example", "/x", "200 service /x")
	send("acme.example", alivePath, "200")
	send("acme.example", acmeChallengePath+"tok", "200 tok.thumb")
	send("other.example", acmeChallengePath+"tok", "200 tok.thumb")
	send("acme.example", acmeChallengePath+"other", "200 service "+acmeChallengePath+"other")

	conn, err := tls.Dial("tcp", l.Addr().String(), &tls.Config{ServerName: "acme.example", InsecureSkipVerify: true})
	if err != nil {
		t.Fatal(err)
	}
	if n := conn.ConnectionState().PeerCertificates[0].SerialNumber.Int64(); n != 2 {
		t.Errorf("certificate = %d, want 2", n)
	}
	conn.Close()
	if _, err := tls.Dial("tcp", l.Addr().String(), &tls.Config{ServerName: "other.example", InsecureSkipVerify: true}); err == nil ||
		!strings.Contains(err.Error(), "unrecognized name") {
		t.Errorf("a name without a certificate: %v", err)
	}
	p.SetTable(actsTable(2))
	testutil.WaitFor(t, "the last certificate is removed", func() bool {
		_, err := p.selectCertificate("acme.example", nil)
		return err == nil && p.routing.Load().certs == nil
	})
}

// TestRedirectModes checks that certificate files alone only cause redirects in the always mode.
func TestRedirectModes(t *testing.T) {
	cert, key := writeCertFiles(t, t.TempDir(), 1)
	store := newCertStore(&TLSMaterial{Certificates: []Certificate{certificateOf(t, false, 2, time.Hour, "acme.example")}})
	for redirects, want := range map[RedirectMode][2]string{
		RedirectAuto: {"", "https://acme.example"}, RedirectAlways: {"https://h", "https://acme.example"},
		RedirectOff: {},
	} {
		p := New(Config{Node: "n1", Redirects: redirects}, nodeTurns{&turnCounter{}, "n1"}, &suspectRecorder{})
		p.tlsEndpoint.Store(&tlsEndpoint{port: 443, files: &certFiles{certFile: cert, keyFile: key, read: os.ReadFile}})
		if got := [2]string{p.httpsOrigin(nil, "h", "/"), p.httpsOrigin(store, "acme.example:80", "/")}; got != want {
			t.Errorf("%s: %q, want %q", redirects, got, want)
		}
	}
}

// TestPlainHTTPAllocatesNothing checks that certificates for other names cost an HTTP request
// nothing.
func TestPlainHTTPAllocatesNothing(t *testing.T) {
	testutil.WithoutRace(t) // the race detector allocates
	p := New(Config{Node: "n1"}, nodeTurns{&turnCounter{}, "n1"}, &suspectRecorder{})
	p.tlsEndpoint.Store(&tlsEndpoint{port: 443})
	store := newCertStore(&TLSMaterial{
		Certificates:      []Certificate{certificateOf(t, false, 2, time.Hour, "acme.example")},
		KeyAuthorizations: map[string]string{"tok": "x"},
	})
	if n := allocsPerRun(100_000, func() {
		if store.challengeResponse("/api/v1/photos") != nil || p.httpsOrigin(store, "www.other.example:80", "/api/v1/photos") != "" {
			t.Fatal("the request was intercepted")
		}
	}); n > 0.01 {
		t.Errorf("%v allocations per request, want none", n)
	}
}

func TestCertificateWithHighestPriorityIsServed(t *testing.T) {
	own := func(serial int64, priority uint64, lifetime time.Duration, names ...string) Certificate {
		c := certificateOf(t, true, serial, lifetime, names...)
		c.Priority = priority
		return c
	}
	p := New(Config{Node: "n1"}, nodeTurns{&turnCounter{}, "n1"}, &suspectRecorder{})
	p.SetTable(Table{TLS: &TLSMaterial{Certificates: []Certificate{
		own(1, 0, time.Hour, "upgraded.example"),
		own(2, 0, 9*time.Hour, "upgraded.example", "replaced.example", "expired.example"),
		own(3, 1, time.Hour, "replaced.example"),
		own(4, 2, -time.Hour, "expired.example"),
		own(5, 3, time.Hour, "*.example"),
	}}})
	for name, want := range map[string]int64{"upgraded.example": 2, "replaced.example": 3, "expired.example": 2, "other.example": 5} {
		c, err := p.selectCertificate(name, nil)
		if err != nil {
			t.Fatal(err)
		}
		if got := c.Leaf.SerialNumber.Int64(); got != want {
			t.Errorf("%s: certificate = %d, want %d", name, got, want)
		}
	}
}

func TestCertificateFilesThatKeepTheirTimeAreReloaded(t *testing.T) {
	dir := t.TempDir()
	files := &certFiles{read: os.ReadFile}
	for _, name := range []string{"old.test", "new.test"} {
		files.certFile, files.keyFile = testutil.Certificate(t, dir, name)
		for _, file := range []string{files.certFile, files.keyFile} {
			if err := os.Chtimes(file, time.Unix(1, 0), time.Unix(1, 0)); err != nil {
				t.Fatal(err)
			}
		}

		files.checkedAt = time.Time{}
		if c, err := files.get(); err != nil || c.Leaf.DNSNames[0] != name {
			t.Errorf("the certificate for %s was not loaded: %v", name, err)
		}
	}
}
