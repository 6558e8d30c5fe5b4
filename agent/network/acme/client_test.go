package acme

import (
	"context"
	"crypto"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"orch/scripts/testkit/testutil"
)

// challengeServer serves the HTTP-01 challenges that were presented to it.
type challengeServer struct {
	mu       sync.Mutex
	keyAuths map[string]string
}

func (s *challengeServer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	io.WriteString(w, s.keyAuths[strings.TrimPrefix(r.URL.Path, "/.well-known/acme-challenge/")])
}

func (s *challengeServer) present(_ context.Context, token, keyAuth string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.keyAuths[token] = keyAuth
	return nil
}

// TestObtainCertificateFromPebble uses a real ACME server. Registering twice must succeed, and
// errors must carry the server's explanation.
func TestObtainCertificateFromPebble(t *testing.T) {
	challenges := &challengeServer{keyAuths: map[string]string{}}
	site := httptest.NewServer(challenges)
	defer site.Close()
	server := testutil.ACME(t, site.Listener.Addr().(*net.TCPAddr).Port, time.Hour,
		func(string) []net.IP { return []net.IP{net.IPv4(127, 0, 0, 1)} })
	ca, err := os.ReadFile(server.CA)
	if err != nil {
		t.Fatal(err)
	}
	key, err := NewKey()
	if err != nil {
		t.Fatal(err)
	}
	s := Server{Directory: server.Directory, Roots: ca, Key: key, Agent: "test"}
	if terms, err := s.Terms(t.Context()); err != nil || !strings.HasPrefix(terms, "data:") && !strings.HasPrefix(terms, "http") {
		t.Errorf("Terms = %q, %v, want a URL", terms, err)
	}
	for range 2 {
		if err := s.Register(t.Context(), "ops@shop.example"); err != nil {
			t.Fatal(err)
		}
	}
	issued, err := s.Obtain(t.Context(), "shop.example", challenges.present)
	if err != nil {
		t.Fatal(err)
	}
	leaf, err := x509.ParseCertificate(issued.Chain[0])
	if err != nil {
		t.Fatal(err)
	}
	intermediates := x509.NewCertPool()
	for _, der := range issued.Chain[1:] {
		if c, err := x509.ParseCertificate(der); err == nil {
			intermediates.AddCert(c)
		}
	}
	if _, err := leaf.Verify(x509.VerifyOptions{DNSName: "shop.example", Roots: server.Roots, Intermediates: intermediates}); err != nil {
		t.Error(err)
	}
	if own, ok := leaf.PublicKey.(interface{ Equal(crypto.PublicKey) bool }); !ok || !own.Equal(issued.Key.Public()) {
		t.Error("the certificate does not match the returned key")
	}

	_, err = s.Obtain(t.Context(), "other.example", func(context.Context, string, string) error { return nil })
	if err == nil || !strings.Contains(err.Error(), "key authorization") || strings.Contains(err.Error(), "urn:") {
		t.Errorf("unanswered challenge: err = %v, want the server's explanation without its URN", err)
	}
	errPresent := errors.New("leadership lost")
	if _, err = s.Obtain(t.Context(), "third.example", func(context.Context, string, string) error { return errPresent }); !errors.Is(err, errPresent) {
		t.Errorf("err = %v, want %v", err, errPresent)
	}
	s.Roots = nil
	if _, err := s.Terms(t.Context()); err == nil || !strings.Contains(err.Error(), "--ca") {
		t.Errorf("untrusted server: err = %v, want a hint about --ca", err)
	}
}

func TestBadNonceRetriesAreBounded(t *testing.T) {
	for rejections, wantSuccess := range map[int32]bool{maxNonceRetries: true, maxNonceRetries + 1: false} {
		var attempts atomic.Int32
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Replay-Nonce", "one")
			switch {
			case r.Method != http.MethodPost:
				fmt.Fprintf(w, `{"newNonce": "http://%s/", "newAccount": "http://%[1]s/", "newOrder": "http://%[1]s/"}`, r.Host)
			case attempts.Add(1) <= rejections:
				w.WriteHeader(http.StatusBadRequest)
				io.WriteString(w, `{"type": "urn:ietf:params:acme:error:badNonce"}`)
			default:
				w.WriteHeader(http.StatusCreated)
				io.WriteString(w, `{"status": "valid"}`)
			}
		}))
		defer server.Close()
		key, err := NewKey()
		if err != nil {
			t.Fatal(err)
		}
		if err := (Server{Directory: server.URL, Key: key}).Register(t.Context(), ""); (err == nil) != wantSuccess {
			t.Errorf("after %d rejected nonces: err = %v", rejections, err)
		}
	}
}

func TestDirectoryURL(t *testing.T) {
	for text, want := range map[string]string{
		"letsencrypt": "https://acme-v02.api.letsencrypt.org/directory", "Let's Encrypt": "https://acme-v02.api.letsencrypt.org/directory",
		"letsencrypt-staging": "https://acme-staging-v02.api.letsencrypt.org/directory", " https://ca.example/dir ": "https://ca.example/dir",
		"": "", "http://ca.example/dir": "", "ca.example": "", "https://": "", "https://a:b@ca.example/": "",
	} {
		if got, err := DirectoryURL(text); got != want || (err == nil) != (want != "") {
			t.Errorf("DirectoryURL(%q) = %q, %v, want %q", text, got, err, want)
		}
	}
}
