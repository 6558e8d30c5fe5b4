package proxy

import (
	"strings"
	"testing"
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
	{"a header above 64 KiB", okLine + "X: " + strings.Repeat("x", maxHeaderBytes) + "\r\n\r\n"},
	{"more than 1,024 fields", okLine + strings.Repeat("X: y\r\n", maxResponseFields) + "Content-Length: 0\r\n\r\n"},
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
