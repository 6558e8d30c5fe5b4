package acme

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"orch/scripts/testkit/testutil"
)

// startPebble starts a real ACME server, and returns it with a new account key.
func startPebble(t *testing.T, hmacKeys map[string]string) (Server, *challengeServer) {
	t.Helper()
	challenges := &challengeServer{keyAuths: map[string]string{}}
	site := httptest.NewServer(challenges)
	t.Cleanup(site.Close)
	loopback := func(string) []net.IP { return []net.IP{net.IPv4(127, 0, 0, 1)} }
	server := testutil.ACMEWithBinding(t, site.Listener.Addr().(*net.TCPAddr).Port, time.Hour, loopback, hmacKeys)
	ca, err := os.ReadFile(server.CA)
	if err != nil {
		t.Fatal(err)
	}
	key, err := NewKey()
	if err != nil {
		t.Fatal(err)
	}
	return Server{Directory: server.Directory, Roots: ca, Key: key, Agent: "test"}, challenges
}

// busyGateway sits in front of Pebble, which never responds with 429 or 503 itself.
type busyGateway struct {
	next http.Handler

	mu               sync.Mutex
	path, retryAfter string // the next request for path is refused
	status           int
	refusedAt        time.Time
	later            []time.Duration // arrival times of later requests, relative to refusedAt
}

func (g *busyGateway) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if r.URL.Path == g.path {
		g.path, g.refusedAt, g.later = "", time.Now(), nil
		w.Header().Set("Retry-After", g.retryAfter)
		http.Error(w, "busy", g.status)
		return
	}
	g.later = append(g.later, time.Since(g.refusedAt))
	g.next.ServeHTTP(w, r)
}

func (g *busyGateway) refuseOnce(path string, status int, retryAfter string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.path, g.status, g.retryAfter = path, status, retryAfter
}

func (g *busyGateway) laterRequests() []time.Duration {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.later
}

// insertGateway makes s reach its server through a busyGateway.
func insertGateway(t *testing.T, s *Server) *busyGateway {
	t.Helper()
	target, err := url.Parse(strings.TrimSuffix(s.Directory, "/dir"))
	if err != nil {
		t.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(s.Roots)
	forward := httputil.NewSingleHostReverseProxy(target)
	forward.Transport = &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true}
	g := &busyGateway{next: forward}
	front := httptest.NewTLSServer(g)
	t.Cleanup(front.Close)
	s.Directory, s.Roots = front.URL+"/dir", pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: front.Certificate().Raw})
	return g
}

func TestRetryAfterIsHonoured(t *testing.T) {
	s, challenges := startPebble(t, nil)
	g := insertGateway(t, &s)
	if err := s.Register(t.Context(), ""); err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{"/dir", "/nonce-plz", "/sign-me-up", "/order-plz"} {
		for status, header := range map[int]string{429: "7200", 503: time.Now().Add(2 * time.Hour).UTC().Format(http.TimeFormat)} {
			g.refuseOnce(path, status, header)
			_, err := s.Obtain(t.Context(), "shop.example", challenges.present)
			var l *RateLimitError
			if !errors.As(err, &l) || l.Wait < time.Hour || l.Wait > 2*time.Hour || l.ServerUnavailable() != (status == 503) {
				t.Errorf("%d for %s: err = %#v, want a wait of two hours", status, path, err)
			}
			if later := g.laterRequests(); len(later) > 0 {
				t.Errorf("%d for %s: %d more requests, want none", status, path, len(later))
			}
		}
	}
	g.refuseOnce("/order-plz", 429, "1")
	if _, err := s.Obtain(t.Context(), "shop.example", challenges.present); err != nil {
		t.Fatalf("after a short Retry-After: %v", err)
	}
	if first := g.laterRequests()[0]; first < time.Second {
		t.Errorf("retried after %s, want at least 1s", first)
	}
}

func FuzzRetryAfter(f *testing.F) {
	for _, seed := range []string{
		"", "5", "-5", "99999999999999999999999", "Fri, 31 Dec 9999 23:59:59 GMT", "Thu, 01 Jan 1970 00:00:00 GMT",
	} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, value string) {
		if d := retryAfter(&http.Response{StatusCode: 503, Header: http.Header{"Retry-After": {value}}}, time.Now()); d < 0 ||
			d > maxRetryAfter {
			t.Errorf("retryAfter(%q) = %s, want 0 to %s", value, d, maxRetryAfter)
		}
	})
}
