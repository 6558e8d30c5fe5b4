package proxy

import (
	"net/netip"
	"strings"
	"testing"
)

func proxyFieldsWithID(id string) string {
	return strings.Replace(proxyFields, generatedID, "X-Request-Id: "+id+"\r\n", 1)
}

// requestFields lists request header fields and their forwarded form.
var requestFields = []forwardedCase{
	{"unknown fields", "Accept: */*\r\nX-Y: 1\r\naccept: b\r\n", "Accept: */*\r\nX-Y: 1\r\naccept: b\r\n{proxy}"},
	{"hop by hop", "Keep-Alive: timeout=5\r\nProxy-Connection: keep-alive\r\nProxy-Authorization: a\r\nProxy-Authenticate: a\r\nConnection: keep-alive\r\nX: 1\r\n", "X: 1\r\n{proxy}"},
	{"fields listed in Connection", "X-A: 1\r\nX-B: 2\r\nConnection: x-a, close-not\r\nConnection: X-C\r\nX-C: 3\r\nx-a: 4\r\n", "X-B: 2\r\n{proxy}"},
	{"TE", "TE: gzip\r\n", "{proxy}"},
	{"TE: trailers", "TE: gzip;q=0.5, trailers;q=1\r\nConnection: TE\r\n", "{proxy}Connection: TE\r\nTE: trailers\r\n"},
	{"Trailer without chunks", "Trailer: X\r\n", "{proxy}"},
	{"Expect without a body", "Expect: 100-continue\r\n", "{proxy}"},
	// Forwarding headers from an untrusted peer are dropped.
	{"X-Forwarded-…", "X-Forwarded-For: 6.6.6.6\r\nX-Forwarded-Proto: https\r\nX-Forwarded-Host: evil\r\nForwarded: for=6.6.6.6\r\n", "{proxy}"},
	{"X-Forwarded-… in any case, twice", "x-forwarded-for: 6.6.6.6\r\nX-FORWARDED-FOR: 6.6.6.7\r\nforwarded: for=6.6.6.6\r\n", "{proxy}"},
	{"X-Forwarded-… of other names", "X-Forwarded-Port: 443\r\nX-Forwarded-Server: evil\r\nX-Forwarded-Prefix: /x\r\nX-Forwarded-Ssl: on\r\nX-Forwarded-By: evil\r\nX-Forwarded-For-Original: 6.6.6.6\r\nX-Forwarded-User: root\r\n", "{proxy}"},
	{"X-Real-IP and similar", "X-Real-IP: 6.6.6.6\r\nX-Client-IP: 6.6.6.6\r\nTrue-Client-IP: 6.6.6.6\r\nCF-Connecting-IP: 6.6.6.6\r\nFastly-Client-IP: 6.6.6.6\r\nX-Cluster-Client-IP: 6.6.6.6\r\n", "{proxy}"},
	{"original URL fields", "X-Original-URL: /api/v1/_crash\r\nX-Rewrite-URL: /api/v1/_crash\r\n", "{proxy}"},
	{"underscores", "X_Forwarded_For: 6.6.6.6\r\nX-Real_IP: 6.6.6.6\r\nContent_Length: 5\r\nTransfer_Encoding: chunked\r\nX_Y: 1\r\n", "X_Y: 1\r\n{proxy}"},
	{"underscores in a long name", "X_Forwarded_Client_Certificate_Chain: forged\r\n", "{proxy}"},
	{"other punctuation", "X.Forwarded.User: root\r\nX.Y: 1\r\n", "X.Y: 1\r\n{proxy}"},
	{"Proxy", "Proxy: http://evil/\r\n", "{proxy}"},
	{"names with a similar prefix", "X-Forwarded: 1\r\nX-Real-IPs: 1\r\nX-Forward: 1\r\n", "X-Forwarded: 1\r\nX-Real-IPs: 1\r\nX-Forward: 1\r\n{proxy}"},
	{"X-Orch fields", "X-Orch-Node: n9\r\nX-Orch-Container: acts/9\r\nX-Orch-Turn: 9\r\n", "{proxy}"},
	{"Via is only passed on", "Via: 1.0 a\r\n", "Via: 1.0 a\r\n{proxy}"},
	// Request IDs.
	{"an ID", "X-Request-Id: 4bf9/2f-a.b_c:d=e+f\r\n", proxyFieldsWithID("4bf9/2f-a.b_c:d=e+f")},
	{"an empty ID", "X-Request-Id: \r\n", "{proxy}"},
	{"an ID with a space", "X-Request-Id: a b\r\n", "{proxy}"},
	{"an ID with a quote", "X-Request-Id: a\"b\r\n", "{proxy}"},
	{"an ID of 128 bytes", "X-Request-Id: " + strings.Repeat("a", 128) + "\r\n", proxyFieldsWithID(strings.Repeat("a", 128))},
	{"an ID of 129 bytes", "X-Request-Id: " + strings.Repeat("a", 129) + "\r\n", "{proxy}"},
	// A server may ignore an upgrade offer (RFC 9110, 7.8). What matters is that the row never sees
	// it.
	{"h2c", "Connection: Upgrade, HTTP2-Settings\r\nUpgrade: h2c\r\nHTTP2-Settings: AAMAAABkAAQAAP__\r\n", "{proxy}"},
	{"h2c that Connection does not list", "Upgrade: h2c\r\nHTTP2-Settings: AAMAAABkAAQAAP__\r\n", "{proxy}"},
	{"h2c together with websocket", "Connection: Upgrade\r\nUpgrade: websocket, h2c\r\n", "{proxy}"},
	{"another upgrade", "Connection: Upgrade\r\nUpgrade: TLS/1.0\r\n", "{proxy}"},
	{"websocket that Connection does not list", "Upgrade: websocket\r\n", "{proxy}"},
	{"websocket that the row declines", "Connection: keep-alive, Upgrade\r\nUpgrade: WebSocket\r\nSec-WebSocket-Version: 13\r\n", "Sec-WebSocket-Version: 13\r\n{proxy}Connection: Upgrade\r\nUpgrade: websocket\r\n"},
}

// TestWireHeaders checks that hop-by-hop fields are removed, that clients cannot set the proxy's
// own fields, and that all others are forwarded unchanged.
func TestWireHeaders(t *testing.T) {
	var cases []wireCase
	for _, c := range requestFields {
		cases = append(cases, wireCase{name: c.name, sent: "GET / HTTP/1.1\r\nHost: h\r\n" + c.sent + "\r\n", row: []upstreamStep{{expect: "GET / HTTP/1.1\r\nHost: h\r\n" + c.forwarded + "\r\n", reply: emptyResponse}}, want: emptyResponse})
	}
	runWireCases(t, cases)
}

// TestWireTrusted checks that a trusted proxy's forwarding headers are kept and appended to.
func TestWireTrusted(t *testing.T) {
	trust := func(prefix string) func(*Config, *Service) {
		return func(c *Config, _ *Service) { c.TrustedProxies = []netip.Prefix{netip.MustParsePrefix(prefix)} }
	}
	const claimed = "X-Forwarded-For: 192.0.2.1\r\nX-Forwarded-For: 192.0.2.2, 192.0.2.3\r\nX-Forwarded-Proto: https\r\nX-Forwarded-Host: acts.example\r\nX-Forwarded-Port: 443\r\nX-Real-IP: 192.0.2.1\r\nForwarded: for=192.0.2.1\r\n"
	const added = "X-Forwarded-Proto: https\r\nX-Forwarded-Host: acts.example\r\nX-Forwarded-Port: 443\r\nX-Real-IP: 192.0.2.1\r\nForwarded: for=192.0.2.1\r\n" +
		"X-Forwarded-For: 192.0.2.1, 192.0.2.2, 192.0.2.3, 127.0.0.1\r\nForwarded: for=127.0.0.1;host=\"h\";proto=http\r\n" + generatedID
	trustLoopback := func(c *Config, s *Service) { trust("127.0.0.0/8")(c, s) }
	runWireCases(t, []wireCase{
		{name: "trusted", configure: trustLoopback, sent: "GET / HTTP/1.1\r\nHost: h\r\n" + claimed + "\r\n", row: []upstreamStep{{expect: "GET / HTTP/1.1\r\nHost: h\r\n" + added + "\r\n", reply: emptyResponse}}, want: emptyResponse},
		{name: "trusted, without forwarding headers", configure: trustLoopback, sent: getRequest, row: []upstreamStep{{expect: forwardedGet, reply: emptyResponse}}, want: emptyResponse},
		{name: "trusted, with underscores", configure: trustLoopback, sent: "GET / HTTP/1.1\r\nHost: h\r\nX_Forwarded_For: 6.6.6.6\r\n\r\n", row: []upstreamStep{{expect: forwardedGet, reply: emptyResponse}}, want: emptyResponse},
		{name: "untrusted", configure: trust("10.0.0.0/8"), sent: "GET / HTTP/1.1\r\nHost: h\r\n" + claimed + "\r\n", row: []upstreamStep{{expect: forwardedGet, reply: emptyResponse}}, want: emptyResponse},
	})
}

// responseFields lists response header fields, their forwarded form, and whether the upstream
// connection is closed.
var responseFields = []struct {
	name, reply, got string
	spent            bool
}{
	{"unknown fields", "Server: x\r\nSet-Cookie: a\r\nset-cookie: b\r\nX: \xe9\r\n", "Server: x\r\nSet-Cookie: a\r\nset-cookie: b\r\nX: \xe9\r\n", false},
	{"hop by hop", "Keep-Alive: timeout=5\r\nProxy-Connection: close\r\nProxy-Authenticate: a\r\nConnection: keep-alive\r\nX: 1\r\n", "X: 1\r\n", false},
	{"fields listed in Connection", "X-A: 1\r\nConnection: x-a\r\nConnection: X-B, close\r\nX-B: 2\r\nX-C: 3\r\n", "X-C: 3\r\n", true},
	{"an upgrade that is offered", "Connection: Upgrade\r\nUpgrade: h2, h2c\r\n", "", false},
	{"Trailer and TE without chunks", "Trailer: X\r\nTE: trailers\r\n", "", false},
	{"fields that only mean something in requests", "X-Request-Id: 1\r\nX-Forwarded-For: a\r\nX-Real-IP: b\r\nForwarded: c\r\nX_Request_Id: 2\r\n", "X-Request-Id: 1\r\nX-Forwarded-For: a\r\nX-Real-IP: b\r\nForwarded: c\r\nX_Request_Id: 2\r\n", false},
	{"X-Orch fields", "X-Orch-Node: n9\r\nX-Orch-Container: acts/9\r\nX-Orch-Turn: 9\r\n", "", false},
}

// TestWireResponseHeaders checks that response fields are forwarded unchanged, except for
// hop-by-hop and X-Orch fields.
func TestWireResponseHeaders(t *testing.T) {
	var cases []wireCase
	for _, c := range responseFields {
		cases = append(cases, wireCase{name: c.name, sent: getRequest, closesUpstream: c.spent, row: []upstreamStep{{expect: forwardedGet, reply: "HTTP/1.1 200 OK\r\n" + c.reply + "Content-Length: 2\r\n\r\nok"}},
			want: "HTTP/1.1 200 OK\r\n" + c.got + "Content-Length: 2\r\n\r\nok"})
	}
	runWireCases(t, cases)
}

// TestWireDateAndMaxForwards checks that every response has a Date, the row's if it sent one, and
// that Max-Forwards is honoured.
func TestWireDateAndMaxForwards(t *testing.T) {
	const options, dated = "OPTIONS / HTTP/1.1\r\nHost: h\r\nMax-Forwards: ", "HTTP/1.1 200 OK\r\nDate: then\r\nContent-Length: 0\r\n\r\n"
	runWireCases(t, []wireCase{
		{name: "Date from the row", sent: getRequest, row: []upstreamStep{{expect: forwardedGet, reply: dated}}, want: dated},
		{name: "Max-Forwards is decremented", sent: options + "3\r\n\r\n", row: []upstreamStep{{expect: "OPTIONS / HTTP/1.1\r\nHost: h\r\n{proxy}Max-Forwards: 2\r\n\r\n", reply: emptyResponse}}, want: emptyResponse},
		{name: "invalid Max-Forwards", sent: options + "x\r\n\r\n", row: []upstreamStep{{expect: "OPTIONS / HTTP/1.1\r\nHost: h\r\n{proxy}\r\n", reply: emptyResponse}}, want: emptyResponse},
		{name: "Max-Forwards: 0", sent: options + "0\r\n\r\n", want: emptyResponse},
		{name: "Max-Forwards: 0 for TRACE", sent: "TRACE / HTTP/1.1\r\nHost: h\r\nMax-Forwards: 0\r\n\r\n", want: errorResponse(501, errTrace, "")},
		{name: "Max-Forwards does not apply to GET", sent: "GET / HTTP/1.1\r\nHost: h\r\nMax-Forwards: 0\r\n\r\n", row: []upstreamStep{{expect: "GET / HTTP/1.1\r\nHost: h\r\nMax-Forwards: 0\r\n{proxy}\r\n", reply: emptyResponse}}, want: emptyResponse},
	})
}
