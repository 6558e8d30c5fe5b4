package proxy

import (
	"net/http"
	"net/netip"
	"strings"
	"testing"
	"time"

	"golang.org/x/crypto/bcrypt"
)

func TestAccessRulesApplyToRoutesAndPublishedPorts(t *testing.T) {
	hash, err := bcrypt.GenerateFromPassword([]byte("right"), bcrypt.MinCost)
	if err != nil {
		t.Fatal(err)
	}
	loopback := netip.MustParsePrefix("127.0.0.0/8")
	table := untimedTable(startBackend(t, 1, nil))
	table.Names = &TLSMaterial{Answers: map[string]string{"token": "answer"}}
	s := &table.Services[0]
	s.Allow, s.RateLimit = []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")}, RateLimit{Requests: 4, Per: time.Hour}
	s.BasicAuth = map[string]string{"admin": string(hash)}
	for _, name := range []string{"http1 route", "http1 port", "http2 route", "http2 port"} {
		t.Run(name, func(t *testing.T) {
			p := startWithConfig(t, Config{TrustedProxies: []netip.Prefix{loopback}}, table)
			transport := &http.Transport{Protocols: new(http.Protocols)}
			transport.Protocols.SetHTTP1(strings.HasPrefix(name, "http1"))
			transport.Protocols.SetUnencryptedHTTP2(strings.HasPrefix(name, "http2"))
			defer transport.CloseIdleConnections()
			url := p.url
			if strings.HasSuffix(name, "port") {
				url = "http://" + addServiceListener(t, p, s.Name)
			}
			for _, c := range []struct {
				url, forwardedFor, user, password string
				want                              int
			}{
				{url, "", "admin", "right", 403},
				{url, "192.0.2.1, 198.51.100.1", "admin", "right", 403},
				{url, "192.0.2.1", "admin", "right", 200},
				{url, "192.0.2.1", "admin", "wrong", 401},
				{url, "192.0.2.1", "other", "right", 401},
				{url, "192.0.2.1", "admin", "right", 200},
				{url, "192.0.2.1", "admin", "right", 429},
				{url, "192.0.2.2:1234", "admin", "right", 200},
				{p.url + alivePath, "", "", "", 200},
				{p.url + acmeChallengePath + "token", "", "", "", 200},
			} {
				req, err := http.NewRequestWithContext(t.Context(), "GET", c.url, nil)
				if err != nil {
					t.Fatal(err)
				}
				req.Header.Set("X-Forwarded-For", c.forwardedFor)
				req.SetBasicAuth(c.user, c.password)
				resp, err := transport.RoundTrip(req)
				if err != nil {
					t.Fatal(err)
				}
				resp.Body.Close()
				if resp.StatusCode != c.want || (resp.Header.Get("Retry-After") != "") != (c.want == 429) {
					t.Errorf("%+v: got %s with %v", c, resp.Status, resp.Header)
				}
			}
		})
	}
}

func TestAllowAppliesToTCPPorts(t *testing.T) {
	table := tcpTable(1, tcpEchoRow(t, 1))
	table.Services[0].Allow = []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")}
	expectReset(t, addServiceListener(t, startWithConfig(t, Config{}, table), "db"))
}

func TestRateLimiterKeepsHeavyClientsInBoundedMemory(t *testing.T) {
	l, heavy := newRateLimiter(RateLimit{Requests: 2, Per: time.Minute}), clientKey{15: 1}
	l.take(heavy, 0)
	l.take(heavy, 0)
	for i := range 2 * maxLimitedClients {
		l.take(clientKey{byte(i), byte(i >> 8), byte(i >> 16)}, 0)
	}
	if len(l.fullAt) > maxLimitedClients {
		t.Errorf("%d clients are tracked, want at most %d", len(l.fullAt), maxLimitedClients)
	}
	if before, after := l.take(heavy, 0), l.take(heavy, 30*time.Second); before != 30*time.Second || after != 0 {
		t.Errorf("waits = %v and then %v, want 30s and then none", before, after)
	}
}
