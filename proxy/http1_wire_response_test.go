package proxy

import (
	"net/netip"
	"strings"
	"testing"

	"orch/proxy/http1"
)

const (
	okLine        = "HTTP/1.1 200 OK\r\n"
	headRequest   = "HEAD / HTTP/1.1\r\nHost: h\r\n\r\n"
	forwardedHead = "HEAD / HTTP/1.1\r\nHost: h\r\n{proxy}Connection: close\r\n\r\n"
)

// badResponses must never reach a client.
var badResponses = []rejectedCase{
	{"both lengths", okLine + "Content-Length: 5\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n"},
	{"two lengths", okLine + "Content-Length: 2\r\nContent-Length: 3\r\n\r\nabc"},
	{"a list of lengths", okLine + "Content-Length: 2, 2\r\n\r\nok"},
	{"a length with a plus", okLine + "Content-Length: +2\r\n\r\nok"},
	{"a negative length", okLine + "Content-Length: -1\r\n\r\n"},
	{"an empty length", okLine + "Content-Length:\r\n\r\n"},
	{"another coding", okLine + "Transfer-Encoding: gzip\r\n\r\nok"},
	{"two codings", okLine + "Transfer-Encoding: gzip, chunked\r\n\r\n0\r\n\r\n"},
	{"chunked twice", okLine + "Transfer-Encoding: chunked\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n"},
	{"identity", okLine + "Transfer-Encoding: identity\r\nContent-Length: 2\r\n\r\nok"},
	{"chunked in HTTP/1.0", "HTTP/1.0 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n"},
	{"a space before the colon", okLine + "Content-Length : 2\r\n\r\nok"},
	{"a folded length", okLine + "Content-Length:\r\n 2\r\n\r\nok"},
	{"a length that continues another field", okLine + "X: a\r\n Content-Length: 2\r\n\r\nok"},
	{"a length after a bare CR", okLine + "X: a\rContent-Length: 2\r\n\r\nok"},
	{"both lengths, with bare LF", "HTTP/1.1 200 OK\nContent-Length: 5\nTransfer-Encoding: chunked\n\n0\r\n\r\n"},
	{"a size with a space inside", okLine + "Transfer-Encoding: chunked\r\n\r\n0 2\r\nok\r\n0\r\n\r\n"},
	{"a 100 with a body", "HTTP/1.1 100 Continue\r\nContent-Length: 2\r\n\r\nok"},
	{"an HTTP/2 frame", "\x00\x00\x00\x04\x00\x00\x00\x00\x00"},
	{"no colon", okLine + "Content-Length\r\n\r\nok"},
	{"Connection: content-length", okLine + "Connection: content-length\r\nContent-Length: 2\r\n\r\nok"},
	{"Connection: transfer-encoding", okLine + "Connection: close, transfer-encoding\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n"},
	{"another protocol", "SSH-2.0-OpenSSH\r\n\r\n"},
	{"HTTP/2.0", "HTTP/2.0 200 OK\r\n\r\n"},
	{"HTTP/0.9", "<html>\r\n\r\n"},
	{"a status of four digits", "HTTP/1.1 2000 OK\r\nContent-Length: 2\r\n\r\nok"},
	{"a status of two digits", "HTTP/1.1 99 X\r\nContent-Length: 2\r\n\r\nok"},
	{"a status below 100", "HTTP/1.1 099 X\r\nContent-Length: 2\r\n\r\nok"},
	{"a status below 100 before another", "HTTP/1.1 099 X\r\n\r\nHTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok"},
	{"a header above 64 KiB", okLine + "X: " + strings.Repeat("x", http1.MaxHeaderBytes) + "\r\n\r\n"},
	{"more than 1,024 fields", okLine + strings.Repeat("X: y\r\n", http1.MaxResponseFields) + "Content-Length: 0\r\n\r\n"},
	{"an unrequested 101", "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\nhello"},
	// Malformed chunks that arrive before anything has been written to the client.
	{"no size", okLine + "Transfer-Encoding: chunked\r\n\r\n\r\nok\r\n0\r\n\r\n"},
	{"a size that is not a number", okLine + "Transfer-Encoding: chunked\r\n\r\nzz\r\nok\r\n0\r\n\r\n"},
	{"a size with 0x", okLine + "Transfer-Encoding: chunked\r\n\r\n0x2\r\nok\r\n0\r\n\r\n"},
	{"a negative size", okLine + "Transfer-Encoding: chunked\r\n\r\n-2\r\nok\r\n0\r\n\r\n"},
	{"a size above 2^64", okLine + "Transfer-Encoding: chunked\r\n\r\n10000000000000002\r\nok\r\n0\r\n\r\n"},
	{"an unterminated quoted extension", okLine + "Transfer-Encoding: chunked\r\n\r\n2;a=\"b\r\nok\r\n0\r\n\r\n"},
	{"a control byte in an extension", okLine + "Transfer-Encoding: chunked\r\n\r\n2;a\x01\r\nok\r\n0\r\n\r\n"},
	{"nothing after a chunk", okLine + "Transfer-Encoding: chunked\r\n\r\n2\r\nok0\r\n\r\n"},
	{"a bad second chunk", okLine + "Transfer-Encoding: chunked\r\n\r\n2\r\nok\r\nzz\r\n0\r\n\r\n"},
}

// TestWireBadResponses checks that an ambiguous or unsolicited response is discarded along with its
// upstream connection. The client connection stays open.
func TestWireBadResponses(t *testing.T) {
	var cases []wireCase
	for _, c := range badResponses {
		cases = append(cases, wireCase{name: c.name, sent: getRequest, row: []upstreamStep{{expect: forwardedGet, reply: c.sent}}, want: errorResponse(502, errBadResponse, ""), closesUpstream: true})
	}
	const upgrade = "GET / HTTP/1.1\r\nHost: h\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n"
	const upgraded = "GET / HTTP/1.1\r\nHost: h\r\n{proxy}Connection: Upgrade\r\nUpgrade: websocket\r\n\r\n"
	for _, c := range []struct{ name, sent, forwarded, reply string }{
		{"an upgrade to something else", upgrade, upgraded, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: h2c\r\n\r\n"},
		{"an upgrade to nothing", upgrade, upgraded, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\n\r\n"},
		{"an upgrade that Connection does not list", upgrade, upgraded, "HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\n\r\n"},
	} {
		cases = append(cases, wireCase{name: c.name, sent: c.sent, row: []upstreamStep{{expect: c.forwarded, reply: c.reply}}, want: errorResponse(502, errBadResponse, ""), closesUpstream: true})
	}
	runWireCases(t, append(cases,
		wireCase{name: "nothing at all", sent: getRequest, row: []upstreamStep{{expect: forwardedGet, hangup: true}}, want: errorResponse(502, errUpstreamClosed, "")},
		wireCase{name: "half a header", sent: getRequest, row: []upstreamStep{{expect: forwardedGet, reply: okLine + "Content-", hangup: true}}, want: errorResponse(502, errUpstreamClosed, "")},
		wireCase{name: "an upgrade of a POST", sent: "POST / HTTP/1.1\r\nHost: h\r\nConnection: Upgrade\r\nUpgrade: websocket\r\nContent-Length: 0\r\n\r\n", closesUpstream: true, want: errorResponse(502, errBadResponse, ""),
			row: []upstreamStep{{expect: "POST / HTTP/1.1\r\nHost: h\r\n{proxy}Content-Length: 0\r\n\r\n", reply: "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n"}}},
	))
}

// TestWireResponses checks that valid responses are forwarded in the form that the client's version
// and request allow.
func TestWireResponses(t *testing.T) {
	const te, forwardedTE = "GET / HTTP/1.1\r\nHost: h\r\nTE: trailers\r\n\r\n", "GET / HTTP/1.1\r\nHost: h\r\n{proxy}Connection: TE\r\nTE: trailers\r\n\r\n"
	const chunks = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n"
	const framing = "Content-Length: 5\r\nTransfer-Encoding: chunked\r\nHost: i\r\nConnection: close\r\nSet-Cookie: a\r\nLocation: /\r\nX-Orch-Turn: 9\r\nTrailer: X\r\nCache-Control: no-store\r\n"
	ok := func(fields string) string { return "HTTP/1.1 200 OK\r\n" + fields + "Content-Length: 2\r\n\r\nok" }
	runWireCases(t, []wireCase{
		{name: "a length", sent: getRequest, row: []upstreamStep{{expect: forwardedGet, reply: ok("")}}, want: ok("")},
		{name: "no reason", sent: getRequest, row: []upstreamStep{{expect: forwardedGet, reply: "HTTP/1.1 299\r\nContent-Length: 0\r\n\r\n"}}, want: "HTTP/1.1 299 \r\nContent-Length: 0\r\n\r\n"},
		{name: "chunks", sent: getRequest, row: []upstreamStep{{expect: forwardedGet, reply: chunks + "2;a=b\r\nok\r\n0A\r\n, the end.\r\n0;c\r\n\r\n"}}, want: chunks + "2\r\nok\r\na\r\n, the end.\r\n0\r\n\r\n"},
		{name: "no chunk", sent: getRequest, row: []upstreamStep{{expect: forwardedGet, reply: chunks + "0\r\n\r\n"}}, want: chunks + "0\r\n\r\n"},
		{name: "a body until close", sent: getRequest, row: []upstreamStep{{expect: forwardedGet, reply: "HTTP/1.1 200 OK\r\n\r\nto the end", hangup: true}}, want: chunks + "a\r\nto the end\r\n0\r\n\r\n"},
		{name: "an HTTP/1.0 row", sent: getRequest, row: []upstreamStep{{expect: forwardedGet, reply: "HTTP/1.0 200 OK\r\nContent-Length: 2\r\n\r\nok"}}, want: ok(""), closesUpstream: true},
		{name: "an HTTP/1.0 row with keep-alive", sent: getRequest, row: []upstreamStep{{expect: forwardedGet, reply: "HTTP/1.0 200 OK\r\nConnection: keep-alive\r\nContent-Length: 2\r\n\r\nok"}}, want: ok("")},
		{name: "a row that closes", sent: getRequest, row: []upstreamStep{{expect: forwardedGet, reply: ok("Connection: close\r\n")}}, want: ok(""), closesUpstream: true},

		{name: "HEAD with a length", sent: headRequest, row: []upstreamStep{{expect: forwardedHead, reply: "HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\n"}}, want: "HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\n", closesUpstream: true},
		{name: "HEAD with chunked", sent: headRequest, row: []upstreamStep{{expect: forwardedHead, reply: chunks}}, want: "HTTP/1.1 200 OK\r\n\r\n", closesUpstream: true},
		{name: "HEAD with neither", sent: headRequest, row: []upstreamStep{{expect: forwardedHead, reply: "HTTP/1.1 200 OK\r\n\r\n"}}, want: "HTTP/1.1 200 OK\r\n\r\n", closesUpstream: true},
		{name: "204", sent: getRequest, row: []upstreamStep{{expect: forwardedGet, reply: "HTTP/1.1 204 No Content\r\n\r\n"}}, want: "HTTP/1.1 204 No Content\r\n\r\n"},
		{name: "204 with a length of 0", sent: getRequest, row: []upstreamStep{{expect: forwardedGet, reply: "HTTP/1.1 204 No Content\r\nContent-Length: 0\r\n\r\n"}}, want: "HTTP/1.1 204 No Content\r\n\r\n"},
		{name: "304", sent: getRequest, row: []upstreamStep{{expect: forwardedGet, reply: "HTTP/1.1 304 Not Modified\r\nETag: \"a\"\r\n\r\n"}}, want: "HTTP/1.1 304 Not Modified\r\nETag: \"a\"\r\n\r\n"},
		{name: "304 with the length that 200 would have", sent: getRequest, row: []upstreamStep{{expect: forwardedGet, reply: "HTTP/1.1 304 Not Modified\r\nContent-Length: 5\r\n\r\n"}}, want: "HTTP/1.1 304 Not Modified\r\nContent-Length: 5\r\n\r\n", closesUpstream: true},
		{name: "103", sent: getRequest, row: []upstreamStep{{expect: forwardedGet, reply: "HTTP/1.1 103 Early Hints\r\nLink: </a.css>\r\nConnection: x\r\nX: 1\r\n\r\n" + ok("")}}, want: "HTTP/1.1 103 Early Hints\r\nLink: </a.css>\r\n\r\n" + ok("")},
		{name: "102 and 103", sent: getRequest, row: []upstreamStep{{expect: forwardedGet, reply: "HTTP/1.1 102 Processing\r\n\r\nHTTP/1.1 103 Early Hints\r\n\r\n" + ok("")}}, want: "HTTP/1.1 102 Processing\r\n\r\nHTTP/1.1 103 Early Hints\r\n\r\n" + ok("")},
		{name: "an unexpected 100", sent: getRequest, row: []upstreamStep{{expect: forwardedGet, reply: "HTTP/1.1 100 Continue\r\n\r\n" + ok("")}}, want: ok("")},
		{name: "103 and a bad response", sent: getRequest, row: []upstreamStep{{expect: forwardedGet, reply: "HTTP/1.1 103 Early Hints\r\n\r\nHTTP/1.1 200 OK\r\nContent-Length: x\r\n\r\n"}}, want: "HTTP/1.1 103 Early Hints\r\n\r\n" + errorResponse(502, errBadResponse, ""), closesUpstream: true},

		{name: "trailers without TE", sent: getRequest, row: []upstreamStep{{expect: forwardedGet, reply: "HTTP/1.1 200 OK\r\nTrailer: X-Sum\r\nTransfer-Encoding: chunked\r\n\r\n0\r\nX-Sum: 1\r\n\r\n"}}, want: chunks + "0\r\n\r\n"},
		{name: "trailers", sent: te, row: []upstreamStep{{expect: forwardedTE, reply: "HTTP/1.1 200 OK\r\nTrailer: X-Sum\r\nTransfer-Encoding: chunked\r\n\r\n0\r\nX-Sum: 1\r\n\r\n"}}, want: "HTTP/1.1 200 OK\r\nTrailer: X-Sum\r\nTransfer-Encoding: chunked\r\n\r\n0\r\nX-Sum: 1\r\n\r\n"},
		{name: "trailers that frame or route", sent: te, row: []upstreamStep{{expect: forwardedTE, reply: chunks + "0\r\n" + framing + "X-Sum: 1\r\n\r\n"}}, want: chunks + "0\r\nX-Sum: 1\r\n\r\n"},

		// A truncated response must close the client connection, because there is no other way to
		// signal it.
		{name: "chunks cut off", sent: getRequest, row: []upstreamStep{{expect: forwardedGet, reply: chunks + "2\r\nok\r\n", hangup: true}}, want: chunks + "2\r\nok\r\n", closesClient: true},
		{name: "a chunk cut off", sent: getRequest, row: []upstreamStep{{expect: forwardedGet, reply: chunks + "5\r\nok", hangup: true}}, want: chunks + "2\r\nok\r\n", closesClient: true},
		{name: "a length cut off", sent: getRequest, row: []upstreamStep{{expect: forwardedGet, reply: "HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nok", hangup: true}}, want: "HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nok", closesClient: true},
		{name: "a bad chunk after a good one", sent: getRequest, row: []upstreamStep{{expect: forwardedGet, reply: chunks + "2\r\nok\r\n", lateReply: "zz\r\n"}}, want: chunks + "2\r\nok\r\n", closesClient: true, closesUpstream: true},
		{name: "more than the length, late", sent: getRequest, row: []upstreamStep{{expect: forwardedGet, reply: "HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nok", lateReply: "later"}}, want: "HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nok", rest: "lat", closesUpstream: true},
		// Data after a delivered response must not be used as the next response.
		{name: "an unsolicited response", sent: getRequest, row: []upstreamStep{{expect: forwardedGet, reply: ok(""), lateReply: "HTTP/1.1 200 OK\r\nContent-Length: 7\r\n\r\nanother"}}, want: ok(""), closesUpstream: true},
		{name: "a body of a 204, late", sent: getRequest, row: []upstreamStep{{expect: forwardedGet, reply: "HTTP/1.1 204 No Content\r\n\r\n", lateReply: "hello"}}, want: "HTTP/1.1 204 No Content\r\n\r\n", closesUpstream: true},
		{name: "a body of a HEAD, late", sent: headRequest, row: []upstreamStep{{expect: forwardedHead, reply: "HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\n", lateReply: "hello"}}, want: "HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\n", closesUpstream: true},
	})
}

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

// TestWireVersions checks that an HTTP/1.0 client gets nothing that it does not support.
func TestWireVersions(t *testing.T) {
	const old, keep = "GET / HTTP/1.0\r\nHost: h\r\n\r\n", "GET / HTTP/1.0\r\nHost: h\r\nConnection: keep-alive\r\n\r\n"
	const ok = "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok"
	const chunks = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n"
	const closed, kept = "HTTP/1.1 200 OK\r\nContent-Length: 2\r\nConnection: close\r\n\r\nok", "HTTP/1.1 200 OK\r\nContent-Length: 2\r\nConnection: keep-alive\r\n\r\nok"
	noHost := "X-Forwarded-For: 127.0.0.1\r\nX-Forwarded-Proto: http\r\nX-Real-IP: 127.0.0.1\r\nForwarded: for=127.0.0.1;proto=http\r\n" + generatedID
	runWireCases(t, []wireCase{
		{name: "HTTP/1.0", sent: old + secondRequest, row: []upstreamStep{{expect: forwardedGet, reply: ok}}, want: closed, closesClient: true},
		{name: "HTTP/1.0 with keep-alive", sent: keep, row: []upstreamStep{{expect: forwardedGet, reply: ok}}, want: kept},
		{name: "HTTP/1.0 with keep-alive and close", sent: "GET / HTTP/1.0\r\nHost: h\r\nConnection: keep-alive, close\r\n\r\n" + secondRequest, row: []upstreamStep{{expect: forwardedGet, reply: ok}}, want: closed, closesClient: true},
		{name: "HTTP/1.0 without Host", sent: "GET / HTTP/1.0\r\n\r\n", row: []upstreamStep{{expect: "GET / HTTP/1.1\r\nHost: \r\n" + noHost + "\r\n", reply: ok}}, want: closed, closesClient: true},
		{name: "HTTP/1.0 with a body", sent: "POST / HTTP/1.0\r\nHost: h\r\nExpect: 100-continue\r\nContent-Length: 5\r\n\r\nhello", row: []upstreamStep{{expect: "POST / HTTP/1.1\r\nHost: h\r\n{proxy}Content-Length: 5\r\n\r\nhello", reply: ok}}, want: closed, closesClient: true},
		{name: "chunks to HTTP/1.0", sent: old, row: []upstreamStep{{expect: forwardedGet, reply: chunks + "2\r\nok\r\n0\r\n\r\n"}}, want: "HTTP/1.1 200 OK\r\nConnection: close\r\n\r\nok", closesClient: true},
		{name: "chunks to HTTP/1.0 with keep-alive", sent: keep + secondRequest, row: []upstreamStep{{expect: forwardedGet, reply: chunks + "2\r\nok\r\n0\r\nX: 1\r\n\r\n"}}, want: "HTTP/1.1 200 OK\r\nConnection: close\r\n\r\nok", closesClient: true},
		{name: "a body until close to HTTP/1.0", sent: keep, row: []upstreamStep{{expect: forwardedGet, reply: "HTTP/1.1 200 OK\r\n\r\nok", hangup: true}}, want: "HTTP/1.1 200 OK\r\nConnection: close\r\n\r\nok", closesClient: true},
		{name: "1xx to HTTP/1.0", sent: keep, row: []upstreamStep{{expect: forwardedGet, reply: "HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 103 Early Hints\r\n\r\n" + ok}}, want: kept},
		{name: "an upgrade of HTTP/1.0", sent: "GET / HTTP/1.0\r\nHost: h\r\nConnection: Upgrade, keep-alive\r\nUpgrade: websocket\r\n\r\n", row: []upstreamStep{{expect: forwardedGet, reply: ok}}, want: kept},
		{name: "rejected in HTTP/1.0", sent: "GET /#a HTTP/1.0\r\nConnection: keep-alive\r\n\r\n" + secondRequest, want: errorAndClose(400, http1.ErrTarget), closesClient: true},

		{name: "HTTP/1.1 with close", sent: "GET / HTTP/1.1\r\nHost: h\r\nConnection: Close\r\n\r\n" + secondRequest, row: []upstreamStep{{expect: forwardedGet, reply: ok}}, want: closed, closesClient: true},
		{name: "HTTP/1.1 with close among others", sent: "GET / HTTP/1.1\r\nHost: h\r\nConnection: keep-alive\r\nConnection: x,\tclose\r\n\r\n" + secondRequest, row: []upstreamStep{{expect: forwardedGet, reply: ok}}, want: closed, closesClient: true},
		{name: "a HEAD with close", sent: "HEAD / HTTP/1.1\r\nHost: h\r\nConnection: close\r\n\r\n", row: []upstreamStep{{expect: "HEAD / HTTP/1.1\r\nHost: h\r\n{proxy}Connection: close\r\n\r\n", reply: "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n"}}, want: "HTTP/1.1 200 OK\r\nContent-Length: 2\r\nConnection: close\r\n\r\n", closesClient: true, closesUpstream: true},
	})
}

// TestWirePipelines checks that pipelined requests are served one at a time, in order.
func TestWirePipelines(t *testing.T) {
	const forwardedSecond = "GET /second HTTP/1.1\r\nHost: h\r\n{proxy}\r\n"
	const one, two, three = "HTTP/1.1 200 OK\r\nContent-Length: 1\r\n\r\n1", "HTTP/1.1 200 OK\r\nContent-Length: 1\r\n\r\n2", "HTTP/1.1 200 OK\r\nContent-Length: 1\r\n\r\n3"
	const post, forwardedPost = "POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 5\r\n\r\nhello", "POST / HTTP/1.1\r\nHost: h\r\n{proxy}Content-Length: 5\r\n\r\nhello"
	const chunked, forwardedChunked = "POST / HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\n\r\n5\r\nhello\r\n0\r\nX: 1\r\n\r\n", "POST / HTTP/1.1\r\nHost: h\r\n{proxy}Transfer-Encoding: chunked\r\n\r\n5\r\nhello\r\n0\r\nX: 1\r\n\r\n"
	runWireCases(t, []wireCase{
		{name: "two", sent: getRequest + secondRequest, row: []upstreamStep{{expect: forwardedGet, reply: one}, {expect: forwardedSecond, reply: two}}, want: one + two},
		{name: "bodies between", sent: post + getRequest + post, row: []upstreamStep{{expect: forwardedPost, reply: one}, {expect: forwardedGet, reply: two}, {expect: forwardedPost, reply: three}}, want: one + two + three},
		{name: "chunks between", sent: chunked + "\r\n" + getRequest + chunked, row: []upstreamStep{{expect: forwardedChunked, reply: one}, {expect: forwardedGet, reply: two}, {expect: forwardedChunked, reply: three}}, want: one + two + three},
		{name: "a row that closes between", sent: getRequest + secondRequest, row: []upstreamStep{{expect: forwardedGet, reply: "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 1\r\n\r\n1"}, {expect: forwardedSecond, reply: two, newConn: true}}, want: one + two},
		{name: "a bad response between", sent: getRequest + secondRequest, row: []upstreamStep{{expect: forwardedGet, reply: "HTTP/1.1 200 OK\r\nContent-Length: x\r\n\r\n"}, {expect: forwardedSecond, reply: two, newConn: true}}, want: errorResponse(502, errBadResponse, "") + two},
		{name: "followed by a rejected request", sent: getRequest + "GET / HTTP/1.1\r\nHost : h\r\n\r\n" + secondRequest, row: []upstreamStep{{expect: forwardedGet, reply: one}}, want: one + errorAndClose(400, http1.ErrField), closesClient: true},
		{name: "followed by half a request", sent: getRequest + "GET /second HT", row: []upstreamStep{{expect: forwardedGet, reply: one}, {expect: forwardedSecond, reply: two}}, want: one, more: []clientStep{{"TP/1.1\r\nHost: h\r\n\r\n", two}}},
		{name: "after a declined upgrade", sent: "GET / HTTP/1.1\r\nHost: h\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n" + secondRequest,
			row: []upstreamStep{{expect: "GET / HTTP/1.1\r\nHost: h\r\n{proxy}Connection: Upgrade\r\nUpgrade: websocket\r\n\r\n", reply: one}, {expect: forwardedSecond, reply: two}}, want: one + two},
	})
}

// TestWireBodies checks that a body that arrives after its header is streamed, and may get an early
// response.
func TestWireBodies(t *testing.T) {
	const post, forwardedPost = "POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 5\r\n\r\n", "POST / HTTP/1.1\r\nHost: h\r\n{proxy}Content-Length: 5\r\n\r\n"
	const expecting, forwardedExpecting = "POST / HTTP/1.1\r\nHost: h\r\nExpect: 100-Continue\r\nContent-Length: 5\r\n\r\n", "POST / HTTP/1.1\r\nHost: h\r\nExpect: 100-Continue\r\n{proxy}Content-Length: 5\r\n\r\n"
	const chunked, forwardedChunked = "POST / HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\n\r\n", "POST / HTTP/1.1\r\nHost: h\r\n{proxy}Transfer-Encoding: chunked\r\n\r\n"
	const continue100, early, hint = "HTTP/1.1 100 Continue\r\n\r\n", "HTTP/1.1 401 Unauthorized\r\nContent-Length: 2\r\n\r\nno", "HTTP/1.1 103 Early Hints\r\n\r\n"
	const earlyWithClose = "HTTP/1.1 401 Unauthorized\r\nContent-Length: 2\r\nConnection: close\r\n\r\nno"
	runWireCases(t, []wireCase{
		{name: "a length, later", sent: post, row: []upstreamStep{{expect: forwardedPost, reply: hint}, {expect: "hello", reply: emptyResponse}}, want: hint, more: []clientStep{{"hello", emptyResponse}}},
		{name: "chunks, later", sent: chunked, row: []upstreamStep{{expect: forwardedChunked, reply: hint}, {expect: "5\r\nhello\r\n", reply: hint}, {expect: "0\r\n\r\n", reply: emptyResponse}}, want: hint, more: []clientStep{{"5\r\nhello\r\n", hint}, {"0\r\n\r\n", emptyResponse}}},
		{name: "a chunk in pieces", sent: chunked, row: []upstreamStep{{expect: forwardedChunked, reply: hint}, {expect: "2\r\nhe\r\n", reply: hint}, {expect: "3\r\nllo\r\n0\r\n\r\n", reply: emptyResponse}}, want: hint, more: []clientStep{{"5;a\r\nhe", hint}, {"llo\r\n0\r\n\r\n", emptyResponse}}},
		{name: "100-continue", sent: expecting, row: []upstreamStep{{expect: forwardedExpecting, reply: continue100}, {expect: "hello", reply: emptyResponse}}, want: continue100, more: []clientStep{{"hello", emptyResponse}}},
		{name: "100-continue and 103", sent: expecting, row: []upstreamStep{{expect: forwardedExpecting, reply: hint + continue100}, {expect: "hello", reply: emptyResponse}}, want: hint + continue100, more: []clientStep{{"hello", emptyResponse}}},
		{name: "100-continue with the body already sent", sent: expecting + "hello", row: []upstreamStep{{expect: forwardedExpecting + "hello", reply: continue100 + emptyResponse}}, want: continue100 + emptyResponse},
		{name: "no 100-continue", sent: expecting, row: []upstreamStep{{expect: forwardedExpecting, reply: early}}, want: earlyWithClose, closesClient: true, closesUpstream: true},
		{name: "a response before the body", sent: post, row: []upstreamStep{{expect: forwardedPost, reply: early}}, want: earlyWithClose, closesClient: true, closesUpstream: true},
		{name: "a response within the body", sent: post + "he", row: []upstreamStep{{expect: forwardedPost + "he", reply: early}}, want: earlyWithClose, closesClient: true, closesUpstream: true},
		{name: "a response within the chunks", sent: chunked + "5\r\nhello\r\n", row: []upstreamStep{{expect: forwardedChunked + "5\r\nhello\r\n", reply: early}}, want: earlyWithClose, closesClient: true, closesUpstream: true},
		{name: "a bad response before the body", sent: post, row: []upstreamStep{{expect: forwardedPost, reply: "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\nzz\r\n"}}, want: errorAndClose(502, errBadResponse), closesClient: true, closesUpstream: true},
		{name: "a bad chunk after a response", sent: chunked + "5\r\nhello\r\n", row: []upstreamStep{{expect: forwardedChunked + "5\r\nhello\r\n", reply: hint}}, want: hint, more: []clientStep{{"zz\r\n" + secondRequest, errorAndClose(400, http1.ErrChunk)}}, closesClient: true, closesUpstream: true},
	})
}

// TestWireUpgrade checks that WebSocket data is relayed unchanged in both directions.
func TestWireUpgrade(t *testing.T) {
	const request = "GET /ws HTTP/1.1\r\nHost: h\r\nConnection: keep-alive, Upgrade\r\nUpgrade: WebSocket\r\nSec-WebSocket-Key: a\r\n\r\n"
	const forwarded = "GET /ws HTTP/1.1\r\nHost: h\r\nSec-WebSocket-Key: a\r\n{proxy}Connection: Upgrade\r\nUpgrade: websocket\r\n\r\n"
	const reply = "HTTP/1.1 101 Switching Protocols\r\nUpgrade: WebSocket\r\nConnection: upgrade\r\nSec-WebSocket-Accept: b\r\nX-Orch-Node: forged\r\n\r\n"
	const want = "HTTP/1.1 101 Switching Protocols\r\nSec-WebSocket-Accept: b\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n"
	runWireCases(t, []wireCase{
		{name: "after the response", sent: request, row: []upstreamStep{{expect: forwarded, reply: reply}, {expect: "GET /", reply: "\x00HTTP", hangup: true}}, want: want, more: []clientStep{{"GET /", "\x00HTTP"}}, closesClient: true},
		{name: "together with the response", sent: request + "early", row: []upstreamStep{{expect: forwarded, reply: reply + "hello"}, {expect: "early", hangup: true}}, want: want + "hello", closesClient: true},
	})
}
