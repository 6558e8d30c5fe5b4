package proxy

import (
	"net/http"
	"net/netip"
	"strings"
	"testing"
)

func FuzzAcceptEncoding(f *testing.F) {
	for accept := range preferredCodings {
		f.Add(accept)
	}
	f.Fuzz(func(t *testing.T, accept string) {
		got := preferredCoding(accept)
		if !strings.Contains(strings.ToLower(accept), got) && (got != codingGzip || !strings.Contains(accept, "*")) {
			t.Errorf("%q selects %s, which it does not offer", accept, got)
		}
		if got := preferredCoding(accept + ",gzip;q=0,zstd;q=0"); got != "" {
			t.Errorf("%q and a refusal of both codings select %s", accept, got)
		}
	})
}

func FuzzCookie(f *testing.F) {
	for _, others := range []string{"", "a=b; c", `json={"a":1,"b":"`, "orch-s=1, orch-s=2"} {
		f.Add(others)
	}
	f.Fuzz(func(t *testing.T, others string) {
		if got := findCookie("orch-s=v; "+others, "orch-s"); got != "v" {
			t.Errorf("before %q: cookie = %q, want v", others, got)
		}
		if got := findCookie(others+"; orch-s=v", "orch-s"); got != "v" && !strings.Contains(others, "orch-s") {
			t.Errorf("after %q: cookie = %q, want v", others, got)
		}
	})
}

// FuzzAuthorization checks that a container reads the same credentials as the proxy.
func FuzzAuthorization(f *testing.F) {
	for _, value := range []string{"", "Bearer YTpi", "bASIC  YTpi", "Basic YTpi, Basic YTpj", basicCredentials(strings.Repeat(":", maxCredentials+1))} {
		f.Add(value)
	}
	f.Fuzz(func(t *testing.T, value string) {
		got := string(appendCredentials(nil, value))
		if len(got) > maxCredentials {
			t.Fatalf("decoded %d bytes, want at most %d", len(got), maxCredentials)
		}
		scheme, encoded, _ := strings.Cut(value, " ") // net/http allows only one space
		r := http.Request{Header: http.Header{"Authorization": {scheme + " " + strings.Trim(encoded, " \t")}}}
		user, password, ok := r.BasicAuth()
		if (strings.Contains(got, ":") || ok && len(value) <= maxCredentials) && (!ok || got != user+":"+password) {
			t.Errorf("%q: credentials = %q, but net/http reads %q, %q, %v", value, got, user, password, ok)
		}
	})
}

// FuzzForwardedFor checks that a client cannot choose its address.
func FuzzForwardedFor(f *testing.F) {
	for _, claimed := range []string{"", ",", "10.0.0.9", "unknown, [fe80::1%eth0]:80", "::ffff:198.51.100.1"} {
		f.Add(claimed)
	}
	p := &Proxy{cfg: Config{TrustedProxies: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")}}}
	client, balancer := netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("10.0.0.1")
	addrOf := func(from netip.Addr, chain ...string) netip.Addr {
		peer := p.newPeerInfo(from, false)
		return peer.clientAddr(headerOf(http.Header{"X-Forwarded-For": chain}))
	}
	f.Fuzz(func(t *testing.T, claimed string) {
		if direct, relayed := addrOf(client, claimed), addrOf(balancer, claimed, "192.0.2.1:9, 10.0.0.2"); direct != client || relayed != client {
			t.Errorf("%q: client = %v directly and %v through proxies, want %v", claimed, direct, relayed, client)
		}
		if got := addrOf(balancer, claimed); got.Is4In6() {
			t.Errorf("%q: client = %v, which no IPv4 prefix matches", claimed, got)
		}
	})
}
