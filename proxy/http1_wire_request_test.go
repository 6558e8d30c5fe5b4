package proxy

import (
	"net"
	"strings"
	"testing"
	"time"

	"orch/proxy/http1"
)

// badRequestLines lists requests with an invalid or unsupported request line, Host, Connection or
// Expect.
var badRequestLines = []badRequest{
	// Versions.
	{"HTTP/0.9", "GET /\r\n", 400, http1.ErrRequestLine},
	{"HTTP/0.9 with an empty line", "GET /\r\n\r\n", 400, http1.ErrRequestLine},
	{"HTTP/0.9 with fields", "GET /\r\nHost: h\r\n\r\n", 400, http1.ErrRequestLine},
	{"HTTP/1.2", "GET / HTTP/1.2\r\nHost: h\r\n\r\n", 505, http1.ErrVersion},
	{"HTTP/2.0", "GET / HTTP/2.0\r\nHost: h\r\n\r\n", 505, http1.ErrVersion},
	{"HTTP/3.1", "GET / HTTP/3.1\r\nHost: h\r\n\r\n", 505, http1.ErrVersion},
	{"no version", "GET / \r\nHost: h\r\n\r\n", 400, http1.ErrRequestLine},
	{"a version in lower case", "GET / http/1.1\r\nHost: h\r\n\r\n", 400, http1.ErrRequestLine},
	{"a version of two digits", "GET / HTTP/1.10\r\nHost: h\r\n\r\n", 400, http1.ErrRequestLine},
	{"a version of one digit", "GET / HTTP/1\r\nHost: h\r\n\r\n", 400, http1.ErrRequestLine},
	{"another protocol", "GET / RTSP/1.0\r\nHost: h\r\n\r\n", 400, http1.ErrRequestLine},
	{"TLS on the plain port", "\x16\x03\x01\x00\xa5\x01\x00\x00\xa1\x03\x03\n", 400, http1.ErrLineEnding},
	// Request line syntax.
	{"two spaces", "GET  / HTTP/1.1\r\nHost: h\r\n\r\n", 400, http1.ErrTarget},
	{"a space at the end", "GET / HTTP/1.1 \r\nHost: h\r\n\r\n", 400, http1.ErrRequestLine},
	{"a tab", "GET\t/\tHTTP/1.1\r\nHost: h\r\n\r\n", 400, http1.ErrRequestLine},
	{"no method", " / HTTP/1.1\r\nHost: h\r\n\r\n", 400, http1.ErrRequestLine},
	{"a method that is not a token", "G(T / HTTP/1.1\r\nHost: h\r\n\r\n", 400, http1.ErrRequestLine},
	{"CONNECT", "CONNECT h:443 HTTP/1.1\r\nHost: h:443\r\n\r\n", 501, http1.ErrConnect},
	// Targets.
	{"a space in the target", "GET /a b" + requestTail, 400, http1.ErrTarget},
	{"a fragment", "GET /#a" + requestTail, 400, http1.ErrTarget},
	{"UTF-8 and a control byte in the target", "GET /\xc3\xa9\x7f" + requestTail, 400, http1.ErrTarget},
	{"a target without a slash", "GET x" + requestTail, 400, http1.ErrTarget},
	{"an escape without digits", "GET /%zz" + requestTail, 400, http1.ErrTarget},
	{"an escape cut off", "GET /%4" + requestTail, 400, http1.ErrTarget},
	{"an asterisk without OPTIONS", "GET *" + requestTail, 400, http1.ErrTarget},
	// Host.
	{"no Host", "GET / HTTP/1.1\r\n\r\n", 400, http1.ErrHost},
	{"two Hosts", "GET / HTTP/1.1\r\nHost: h\r\nHost: i\r\n\r\n", 400, http1.ErrHost},
	{"one Host twice", "GET / HTTP/1.1\r\nHost: h\r\nHost: h\r\n\r\n", 400, http1.ErrHost},
	{"two Hosts in HTTP/1.0", "GET / HTTP/1.0\r\nHost: h\r\nHost: i\r\n\r\n", 400, http1.ErrHost},
	{"an empty Host", "GET / HTTP/1.1\r\nHost:\r\n\r\n", 400, http1.ErrHost},
	{"an empty and a valid Host", "GET / HTTP/1.1\r\nHost:\r\nHost: h\r\n\r\n", 400, http1.ErrHost},
	{"a list of Hosts", "GET / HTTP/1.1\r\nHost: h, i\r\n\r\n", 400, http1.ErrHost},
	{"a Host with a user", "GET / HTTP/1.1\r\nHost: u@h\r\n\r\n", 400, http1.ErrHost},
	{"a Host with a path", "GET / HTTP/1.1\r\nHost: h/x\r\n\r\n", 400, http1.ErrHost},
	{"a Host with a quote", "GET / HTTP/1.1\r\nHost: h\"\r\n\r\n", 400, http1.ErrHost},
	{"a port that is not a number", "GET / HTTP/1.1\r\nHost: h:x\r\n\r\n", 400, http1.ErrHost},
	{"two ports", "GET / HTTP/1.1\r\nHost: h:1:2\r\n\r\n", 400, http1.ErrHost},
	{"a port of six digits", "GET / HTTP/1.1\r\nHost: h:100000\r\n\r\n", 400, http1.ErrHost},
	{"a port without a Host", "GET / HTTP/1.1\r\nHost: :80\r\n\r\n", 400, http1.ErrHost},
	{"an unterminated IPv6 address", "GET / HTTP/1.1\r\nHost: [::1\r\n\r\n", 400, http1.ErrHost},
	{"an address and a name", "GET / HTTP/1.1\r\nHost: [::1]h\r\n\r\n", 400, http1.ErrHost},
	{"an escape in Host without digits", "GET / HTTP/1.1\r\nHost: %zz\r\n\r\n", 400, http1.ErrHost},
	// The target has a different host or scheme.
	{"a target of another host", "GET http://other/" + requestTail, 400, http1.ErrHost},
	{"a target of another port", "GET http://h:8080/" + requestTail, 400, http1.ErrHost},
	{"a target with a user", "GET http://u@h/" + requestTail, 400, http1.ErrHost},
	{"a target without a host", "GET http:///" + requestTail, 400, http1.ErrHost},
	{"a target with a host and no Host", "GET http://h/ HTTP/1.1\r\n\r\n", 400, http1.ErrHost},
	{"a target of https on the plain port", "GET https://h/" + requestTail, 400, http1.ErrTarget},
	{"a target of another scheme", "GET ftp://h/" + requestTail, 400, http1.ErrTarget},
	// Fields that Connection must not list.
	{"Connection: content-length", "POST / HTTP/1.1\r\nHost: h\r\nConnection: content-length\r\nContent-Length: 5\r\n\r\nhello", 400, http1.ErrConnectionHeader},
	{"Connection: host", "GET / HTTP/1.1\r\nHost: h\r\nConnection: close, Host\r\n\r\n", 400, http1.ErrConnectionHeader},
	{"Connection: transfer-encoding", "POST / HTTP/1.1\r\nHost: h\r\nConnection: TRANSFER-ENCODING\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n", 400, http1.ErrConnectionHeader},
	{"Connection: x-forwarded-for", "GET / HTTP/1.1\r\nHost: h\r\nConnection: keep-alive,x-forwarded-for\r\n\r\n", 400, http1.ErrConnectionHeader},
	{"Connection: x-forwarded-anything", "GET / HTTP/1.1\r\nHost: h\r\nConnection: x-forwarded-anything\r\n\r\n", 400, http1.ErrConnectionHeader},
	{"Connection: forwarded", "GET / HTTP/1.1\r\nHost: h\r\nConnection: \t, forwarded ,\r\n\r\n", 400, http1.ErrConnectionHeader},
	{"Connection: x-real-ip", "GET / HTTP/1.1\r\nHost: h\r\nConnection: x-real-ip\r\n\r\n", 400, http1.ErrConnectionHeader},
	{"Connection: authorization", "GET / HTTP/1.1\r\nHost: h\r\nConnection: authorization\r\nAuthorization: a\r\n\r\n", 400, http1.ErrConnectionHeader},
	{"Connection: too many options", "GET / HTTP/1.1\r\nHost: h\r\nConnection: " + strings.Repeat("a, ", 65) + "a\r\n\r\n", 400, http1.ErrTooManyOptions},
	{"Connection: cookie, in the second field", "GET / HTTP/1.1\r\nHost: h\r\nConnection: close\r\nConnection: cookie\r\nCookie: a\r\n\r\n", 400, http1.ErrConnectionHeader},
	{"an unknown expectation", "POST / HTTP/1.1\r\nHost: h\r\nExpect: 200-ok\r\nContent-Length: 5\r\n\r\nhello", 417, http1.ErrExpect},
}

// TestWireRequestLine checks the request line and its agreement with Host. An invalid request is
// rejected, and nothing after it is read.
func TestWireRequestLine(t *testing.T) {
	var cases []wireCase
	for _, c := range badRequestLines {
		cases = append(cases, wireCase{name: c.name, sent: c.sent + secondRequest, want: errorAndClose(c.code, c.err), closesClient: true})
	}
	runWireCases(t, cases)
}

func proxyFieldsForHost(host string) string {
	port := ""
	if _, number, err := net.SplitHostPort(host); err == nil {
		port = "X-Forwarded-Port: " + number + "\r\n"
	}
	return "X-Forwarded-For: 127.0.0.1\r\nX-Forwarded-Proto: http\r\nX-Forwarded-Host: " + host + "\r\n" + port +
		"X-Real-IP: 127.0.0.1\r\nForwarded: for=127.0.0.1;host=\"" + host + "\";proto=http\r\n" + generatedID
}

// goodRequestLines lists valid requests and their forwarded form.
var goodRequestLines = []forwardedCase{
	{"a target of this host", "GET http://h/a?b HTTP/1.1\r\nHost: h\r\n\r\n", "GET /a?b HTTP/1.1\r\nHost: h\r\n{proxy}\r\n"},
	{"a target of this host in another case", "GET HTTP://H/a HTTP/1.1\r\nHost: h\r\n\r\n", "GET /a HTTP/1.1\r\nHost: h\r\n{proxy}\r\n"},
	{"a target without a path", "GET http://h HTTP/1.1\r\nHost: h\r\n\r\n", "GET / HTTP/1.1\r\nHost: h\r\n{proxy}\r\n"},
	{"a target with a port", "GET http://h:80/ HTTP/1.1\r\nHost: h:80\r\n\r\n", "GET / HTTP/1.1\r\nHost: h:80\r\n" + proxyFieldsForHost("h:80") + "\r\n"},
	{"escapes and odd bytes", "GET /%41/{}|^`<>\"\\?a=%zz&b HTTP/1.1\r\nHost: h\r\n\r\n", "GET /%41/{}|^`<>\"\\?a=%zz&b HTTP/1.1\r\nHost: h\r\n{proxy}\r\n"},
	{"empty and dot segments", "GET //a/../b/./c HTTP/1.1\r\nHost: h\r\n\r\n", "GET //a/../b/./c HTTP/1.1\r\nHost: h\r\n{proxy}\r\n"},
	{"UTF-8", "GET /\xc3\xa9?q=\xc3\xa9%20 HTTP/1.1\r\nHost: h\r\n\r\n", "GET /%C3%A9?q=%C3%A9%20 HTTP/1.1\r\nHost: h\r\n{proxy}\r\n"},
	{"an address without a port", "GET / HTTP/1.1\r\nHost: [2001:db8::1]\r\n\r\n", "GET / HTTP/1.1\r\nHost: [2001:db8::1]\r\n" + proxyFieldsForHost("[2001:db8::1]") + "\r\n"},
	{"an extension method", "brew /pot HTTP/1.1\r\nHost: h\r\n\r\n", "brew /pot HTTP/1.1\r\nHost: h\r\n{proxy}\r\n"},
	{"an address", "GET / HTTP/1.1\r\nhost: [2001:db8::1]:8080\r\n\r\n", "GET / HTTP/1.1\r\nHost: [2001:db8::1]:8080\r\n" + proxyFieldsForHost("[2001:db8::1]:8080") + "\r\n"},
	{"Host is the last field", "GET / HTTP/1.1\r\nX: 1\r\nHost:h\r\n\r\n", "GET / HTTP/1.1\r\nHost: h\r\nX: 1\r\n{proxy}\r\n"},
}

// TestWireTargets checks that the path is forwarded unchanged, along with Host.
func TestWireTargets(t *testing.T) {
	var cases []wireCase
	for _, c := range goodRequestLines {
		cases = append(cases, wireCase{name: c.name, sent: c.sent, row: []upstreamStep{{expect: c.forwarded, reply: emptyResponse}}, want: emptyResponse})
	}
	// The asterisk-form has no path, so it matches no route.
	cases = append(cases, wireCase{name: "an asterisk", sent: "OPTIONS * HTTP/1.1\r\nHost: h\r\n\r\n", want: errorResponse(404, errNoService, "")})
	runWireCases(t, cases)
}

// badFraming lists requests whose length is ambiguous.
var badFraming = []badRequest{
	// Both Content-Length and Transfer-Encoding, and conflicting or invalid lengths.
	{"length and chunked", "POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 5\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n", 400, http1.ErrBothLengths},
	{"chunked and length", "POST / HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\nContent-Length: 5\r\n\r\n0\r\n\r\n", 400, http1.ErrBothLengths},
	{"chunked and length 0", "POST / HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\nContent-Length: 0\r\n\r\n0\r\n\r\n", 400, http1.ErrBothLengths},
	{"two lengths", "POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 0\r\nContent-Length: 5\r\n\r\nhello", 400, http1.ErrContentLength},
	{"a list of lengths", "POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 5, 5\r\n\r\nhello", 400, http1.ErrContentLength},
	{"a list of two lengths", "POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 0, 5\r\n\r\nhello", 400, http1.ErrContentLength},
	{"an empty length", "POST / HTTP/1.1\r\nHost: h\r\nContent-Length: \r\n\r\n", 400, http1.ErrContentLength},
	{"a length with a plus", "POST / HTTP/1.1\r\nHost: h\r\nContent-Length: +5\r\n\r\nhello", 400, http1.ErrContentLength},
	{"a negative length", "POST / HTTP/1.1\r\nHost: h\r\nContent-Length: -5\r\n\r\nhello", 400, http1.ErrContentLength},
	{"a hexadecimal length", "POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 0x5\r\n\r\nhello", 400, http1.ErrContentLength},
	{"a length with a decimal point", "POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 5.0\r\n\r\nhello", 400, http1.ErrContentLength},
	{"a length with a space", "POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 5 5\r\n\r\nhello", 400, http1.ErrContentLength},
	{"a length of 2^64+5", "POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 18446744073709551621\r\n\r\nhello", 400, http1.ErrContentLength},
	// Transfer codings.
	{"an empty coding", "POST / HTTP/1.1\r\nHost: h\r\nTransfer-Encoding:\r\n\r\n0\r\n\r\n", 400, http1.ErrTransferEncoding},
	{"identity", "POST / HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: identity\r\n\r\n", 400, http1.ErrTransferEncoding},
	{"identity and a length", "POST / HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: identity\r\nContent-Length: 5\r\n\r\nhello", 400, http1.ErrTransferEncoding},
	{"gzip", "POST / HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: gzip\r\n\r\n0\r\n\r\n", 400, http1.ErrTransferEncoding},
	{"gzip before chunked", "POST / HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: gzip, chunked\r\n\r\n0\r\n\r\n", 400, http1.ErrTransferEncoding},
	{"gzip after chunked", "POST / HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked, gzip\r\n\r\n0\r\n\r\n", 400, http1.ErrTransferEncoding},
	{"gzip and chunked, two fields", "POST / HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: gzip\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n", 400, http1.ErrTransferEncoding},
	{"chunked and identity, two fields", "POST / HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\nTransfer-Encoding: identity\r\n\r\n0\r\n\r\n", 400, http1.ErrTransferEncoding},
	{"chunked twice", "POST / HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked, chunked\r\n\r\n0\r\n\r\n", 400, http1.ErrTransferEncoding},
	{"chunked twice, two fields", "POST / HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n", 400, http1.ErrTransferEncoding},
	{"chunked with a parameter", "POST / HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked;q=1\r\n\r\n0\r\n\r\n", 400, http1.ErrTransferEncoding},
	{"chunked in quotes", "POST / HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: \"chunked\"\r\n\r\n0\r\n\r\n", 400, http1.ErrTransferEncoding},
	{"chunked and a comma", "POST / HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked,\r\n\r\n0\r\n\r\n", 400, http1.ErrTransferEncoding},
	{"almost chunked", "POST / HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: xchunked\r\n\r\n0\r\n\r\n", 400, http1.ErrTransferEncoding},
	{"chunked after a vertical tab", "POST / HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: \x0bchunked\r\n\r\n0\r\n\r\n", 400, http1.ErrField},
	{"chunked in HTTP/1.0", "POST / HTTP/1.0\r\nHost: h\r\nConnection: keep-alive\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n", 400, http1.ErrTransferEncoding},
	// Bytes that some parsers treat as line endings.
	{"a bare CR in a value", "GET / HTTP/1.1\r\nHost: h\r\nX: a\rContent-Length: 5\r\n\r\n", 400, http1.ErrField},
	{"a bare CR in a name", "GET / HTTP/1.1\r\nHost: h\r\nX\r: a\r\n\r\n", 400, http1.ErrField},
	{"a bare CR in the target", "GET /\r HTTP/1.1\r\nHost: h\r\n\r\n", 400, http1.ErrTarget},
	{"a CR before the end of a line", "GET / HTTP/1.1\r\nHost: h\r\r\n\r\n", 400, http1.ErrField},
	{"a bare LF after the request line", "GET / HTTP/1.1\nHost: h\r\n\r\n", 400, http1.ErrLineEnding},
	{"a bare LF after a field", "GET / HTTP/1.1\r\nHost: h\nX: a\r\n\r\n", 400, http1.ErrLineEnding},
	{"a bare LF for the empty line", "GET / HTTP/1.1\r\nHost: h\r\n\n", 400, http1.ErrLineEnding},
	{"a bare LF before the request", "\nGET / HTTP/1.1\r\nHost: h\r\n\r\n", 400, http1.ErrLineEnding},
	{"a NUL in a value", "GET / HTTP/1.1\r\nHost: h\r\nX: a\x00b\r\n\r\n", 400, http1.ErrField},
	{"a NUL in a name", "GET / HTTP/1.1\r\nHost: h\r\nX\x00: a\r\n\r\n", 400, http1.ErrField},
	{"a NUL in the target", "GET /\x00 HTTP/1.1\r\nHost: h\r\n\r\n", 400, http1.ErrTarget},
	{"a DEL in a value", "GET / HTTP/1.1\r\nHost: h\r\nX: a\x7fb\r\n\r\n", 400, http1.ErrField},
	// Malformed field lines.
	{"a folded line", "GET / HTTP/1.1\r\nHost: h\r\nX: a\r\n b\r\n\r\n", 400, http1.ErrField},
	{"a line folded by a tab", "GET / HTTP/1.1\r\nHost: h\r\nX: a\r\n\tTransfer-Encoding: chunked\r\n\r\n", 400, http1.ErrField},
	{"a fold before the first field", "GET / HTTP/1.1\r\n Host: h\r\n\r\n", 400, http1.ErrField},
	{"a space before the colon", "GET / HTTP/1.1\r\nHost: h\r\nContent-Length : 5\r\n\r\n", 400, http1.ErrField},
	{"a tab before the colon", "GET / HTTP/1.1\r\nHost: h\r\nContent-Length\t: 5\r\n\r\n", 400, http1.ErrField},
	{"a space in a name", "GET / HTTP/1.1\r\nHost: h\r\nX Y: 5\r\n\r\n", 400, http1.ErrField},
	{"no name", "GET / HTTP/1.1\r\nHost: h\r\n: 5\r\n\r\n", 400, http1.ErrField},
	{"no colon", "GET / HTTP/1.1\r\nHost: h\r\nContent-Length\r\n\r\n", 400, http1.ErrField},
	{"a name that is not ASCII", "GET / HTTP/1.1\r\nHost: h\r\nContent-L\xc3\xa9ngth: 5\r\n\r\n", 400, http1.ErrField},
}

// TestWireFraming checks that a request with ambiguous framing is rejected before the row sees any
// of it.
func TestWireFraming(t *testing.T) {
	var cases []wireCase
	for _, c := range badFraming {
		cases = append(cases, wireCase{name: c.name, sent: c.sent + secondRequest, want: errorAndClose(c.code, c.err), closesClient: true})
	}
	runWireCases(t, cases)
}

// TestWireNormalization checks that unusual but valid requests are forwarded in canonical form.
func TestWireNormalization(t *testing.T) {
	const post = "POST / HTTP/1.1\r\nHost: h\r\n{proxy}Content-Length: 5\r\n\r\nhello"
	var cases []wireCase
	for _, c := range []struct{ name, sent, forwarded string }{
		{"a request", getRequest, forwardedGet},
		{"empty lines before it", "\r\n\r\n" + getRequest, forwardedGet},
		{"a body", "POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 5\r\n\r\nhello", post},
		{"a length with zeros", "POST / HTTP/1.1\r\nHost: h\r\ncontent-LENGTH:\t005 \r\n\r\nhello", post},
		{"the same length twice", "POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 5\r\nContent-Length: 5\r\n\r\nhello", post},
		{"a length of 0", "POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 0\r\n\r\n", "POST / HTTP/1.1\r\nHost: h\r\n{proxy}Content-Length: 0\r\n\r\n"},
		{"chunked in any case", "POST / HTTP/1.1\r\nHost: h\r\nTRANSFER-encoding: \tChunked \r\n\r\n0\r\n\r\n", "POST / HTTP/1.1\r\nHost: h\r\n{proxy}Transfer-Encoding: chunked\r\n\r\n0\r\n\r\n"},
		{"bytes above ASCII in a value", "GET / HTTP/1.1\r\nHost: h\r\nX: \xe9\t\xff\r\n\r\n", "GET / HTTP/1.1\r\nHost: h\r\nX: \xe9\t\xff\r\n{proxy}\r\n"},
		{"an empty value", "GET / HTTP/1.1\r\nHost: h\r\nX:\r\n\r\n", "GET / HTTP/1.1\r\nHost: h\r\nX: \r\n{proxy}\r\n"},
	} {
		cases = append(cases, wireCase{name: c.name, sent: c.sent, row: []upstreamStep{{expect: c.forwarded, reply: emptyResponse}}, want: emptyResponse})
	}
	runWireCases(t, cases)
}

// badChunks lists malformed chunked bodies.
var badChunks = []rejectedCase{
	{"no size", "\r\nhello\r\n0\r\n\r\n"},
	{"no size of the last chunk", "5\r\nhello\r\n\r\n\r\n"},
	{"an extension without a size", "5\r\nhello\r\n;a\r\n\r\n"},
	{"a negative size", "-5\r\nhello\r\n0\r\n\r\n"},
	{"a size with a plus", "+5\r\nhello\r\n0\r\n\r\n"},
	{"a size with 0x", "0x5\r\nhello\r\n0\r\n\r\n"},
	{"a size that is not a number", "zz\r\nhello\r\n0\r\n\r\n"},
	{"a size of 2^64+5", "10000000000000005\r\nhello\r\n0\r\n\r\n"},
	{"a size of 2^63", "8000000000000000\r\nhello\r\n0\r\n\r\n"},
	{"a size of too many zeros", "00000000000000005\r\nhello\r\n0\r\n\r\n"},
	{"a space before the size", " 5\r\nhello\r\n0\r\n\r\n"},
	{"a space after the size", "5 \r\nhello\r\n0\r\n\r\n"},
	{"a tab after the size", "5\t\r\nhello\r\n0\r\n\r\n"},
	{"a bare LF after the size", "5\nhello\r\n0\r\n\r\n"},
	{"a bare CR after the size", "5\rhello\r\n0\r\n\r\n"},
	{"another byte for the LF after the size", "5\rXhello\r\n0\r\n\r\n"},
	{"an extra CR after the size", "5\r\r\nhello\r\n0\r\n\r\n"},
	{"a control byte in an extension", "5;a=\x01\r\nhello\r\n0\r\n\r\n"},
	{"a NUL in an extension", "5;a\x00\r\nhello\r\n0\r\n\r\n"},
	{"a bare LF in an extension", "5;a\nhello\r\n0\r\n\r\n"},
	{"a bare CR in an extension", "5;a\rb\r\nhello\r\n0\r\n\r\n"},
	{"an unterminated quoted extension", "5;a=\"b\r\nhello\r\n0\r\n\r\n"},
	{"an extension that is too long", "5;a=" + strings.Repeat("b", http1.MaxChunkLine) + "\r\nhello\r\n0\r\n\r\n"},
	{"more than the chunk", "5\r\nhello!\r\n0\r\n\r\n"},
	{"less than the chunk", "6\r\nhello\r\n0\r\n\r\n"},
	{"nothing after the chunk", "5\r\nhello0\r\n\r\n"},
	{"a bare LF after the chunk", "5\r\nhello\n0\r\n\r\n"},
	{"a bare CR after the chunk", "5\r\nhello\r0\r\n\r\n"},
	{"another byte for the CR after the chunk", "5\r\nhelloX\n0\r\n\r\n"},
	{"another byte for the LF after the chunk", "5\r\nhello\rX0\r\n\r\n"},
	{"other bytes after the chunk", "5\r\nhelloXX0\r\n\r\n"},
	{"a bare LF at the end", "5\r\nhello\r\n0\r\n\n"},
	{"a bare LF after the last chunk", "5\r\nhello\r\n0\n\r\n"},
	{"a trailer that is folded", "0\r\nX: a\r\n b\r\n\r\n"},
	{"a trailer with a space before the colon", "0\r\nX : a\r\n\r\n"},
	{"a trailer without a colon", "0\r\nX\r\n\r\n"},
	{"a trailer with a NUL", "0\r\nX: \x00\r\n\r\n"},
	{"a trailer with a bare CR", "0\r\nX: a\rY: b\r\n\r\n"},
	{"a trailer with a bare LF", "0\r\nX: a\nY: b\r\n\r\n"},
}

// goodChunks lists valid chunked bodies and their forwarded form.
var goodChunks = []forwardedCase{
	{"no chunk", "0\r\n\r\n", "0\r\n\r\n"},
	{"chunks", "5\r\nhello\r\n6\r\n world\r\n0\r\n\r\n", "b\r\nhello world\r\n0\r\n\r\n"},
	{"sizes in other forms", "0005\r\nhello\r\nB\r\n, the world\r\n000\r\n\r\n", "10\r\nhello, the world\r\n0\r\n\r\n"},
	{"extensions", "5;a;b=c\r\nhello\r\n0;d=\"\\\";\"\r\n\r\n", "5\r\nhello\r\n0\r\n\r\n"},
	{"a body that looks like an end", "7\r\n0\r\n\r\nhi\r\n0\r\n\r\n", "7\r\n0\r\n\r\nhi\r\n0\r\n\r\n"},
	{"trailers", "0\r\nX-Sum: 1\r\n\r\n", "0\r\nX-Sum: 1\r\n\r\n"},
	{"trailers that frame or route", "0\r\nContent-Length: 5\r\nTransfer-Encoding: chunked\r\nHost: i\r\nConnection: close\r\nTE: trailers\r\nX-Forwarded-For: 6.6.6.6\r\nForwarded: for=6.6.6.6\r\n" +
		"Authorization: a\r\nCookie: a\r\nExpect: 100-continue\r\nTrailer: X\r\nUpgrade: websocket\r\nX-Request-Id: 1\r\nX-Sum: 1\r\n\r\n", "0\r\nX-Sum: 1\r\n\r\n"},
}

// TestWireChunks checks that chunked bodies are decoded and re-encoded for the row.
func TestWireChunks(t *testing.T) {
	const header = "POST / HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\n\r\n"
	const forwarded = "POST / HTTP/1.1\r\nHost: h\r\n{proxy}Transfer-Encoding: chunked\r\n\r\n"
	var cases []wireCase
	for _, c := range badChunks {
		cases = append(cases, wireCase{name: c.name, sent: header + c.sent + secondRequest, row: []upstreamStep{{expect: forwarded}}, want: errorAndClose(400, http1.ErrChunk), closesClient: true, closesUpstream: true})
	}
	for _, c := range goodChunks {
		cases = append(cases, wireCase{name: c.name, sent: header + c.sent, row: []upstreamStep{{expect: forwarded + c.forwarded, reply: emptyResponse}}, want: emptyResponse})
	}
	runWireCases(t, cases)
}

// TestWireLimits checks the status code of each limit, and that input exactly at a limit is
// accepted.
func TestWireLimits(t *testing.T) {
	headerLimit := func(c *Config, _ *Service) { c.MaxHeaderBytes, c.MaxHeaderFields, c.MaxTarget = 1024, 8, 64 }
	body := func(_ *Config, s *Service) { s.MaxBody = 5 }
	fields := func(n int) string { return "GET / HTTP/1.1\r\nHost: h\r\n" + strings.Repeat("X: y\r\n", n-1) + "\r\n" }
	header := func(n int) string {
		const around = "GET / HTTP/1.1\r\nHost: h\r\nX: \r\n\r\n"
		return "GET / HTTP/1.1\r\nHost: h\r\nX: " + strings.Repeat("x", n-len(around)) + "\r\n\r\n"
	}
	target := func(n int) string { return "/" + strings.Repeat("t", n-1) }
	const chunked, forwardedChunked = "POST / HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\n\r\n", "POST / HTTP/1.1\r\nHost: h\r\n{proxy}Transfer-Encoding: chunked\r\n\r\n"
	const hint = "HTTP/1.1 103 Early Hints\r\n\r\n"
	tooLarge := errorAndClose(413, bodyTooLarge(5))
	runWireCases(t, []wireCase{
		{name: "a header at the limit", configure: headerLimit, sent: header(1024), row: []upstreamStep{{expect: strings.Replace(header(1024), "\r\n\r\n", "\r\n{proxy}\r\n", 1), reply: emptyResponse}}, want: emptyResponse},
		{name: "a header above the limit", configure: headerLimit, sent: header(1025) + secondRequest, want: errorAndClose(431, http1.ErrHeaderTooLarge), closesClient: true},
		{name: "a header above the limit, unterminated", configure: headerLimit, sent: "GET / HTTP/1.1\r\nHost: h\r\nX: " + strings.Repeat("x", 2000), want: errorAndClose(431, http1.ErrHeaderTooLarge), closesClient: true},
		{name: "fields at the limit", configure: headerLimit, sent: fields(8), row: []upstreamStep{{expect: strings.Replace(fields(8), "\r\n\r\n", "\r\n{proxy}\r\n", 1), reply: emptyResponse}}, want: emptyResponse},
		{name: "fields above the limit", configure: headerLimit, sent: fields(9) + secondRequest, want: errorAndClose(431, http1.ErrTooManyFields), closesClient: true},
		{name: "a target at the limit", configure: headerLimit, sent: "GET " + target(64) + " HTTP/1.1\r\nHost: h\r\n\r\n", row: []upstreamStep{{expect: "GET " + target(64) + " HTTP/1.1\r\nHost: h\r\n{proxy}\r\n", reply: emptyResponse}}, want: emptyResponse},
		{name: "a target above the limit", configure: headerLimit, sent: "GET " + target(65) + " HTTP/1.1\r\nHost: h\r\n\r\n" + secondRequest, want: errorAndClose(414, http1.ErrTargetTooLong), closesClient: true},
		{name: "a target above the limit, unterminated", configure: headerLimit, sent: "GET " + target(200), want: errorAndClose(414, http1.ErrTargetTooLong), closesClient: true},
		{name: "a target above the limit of the header", configure: headerLimit, sent: "GET " + target(2000) + " HTTP/1.1\r\nHost: h\r\n\r\n" + secondRequest, want: errorAndClose(414, http1.ErrTargetTooLong), closesClient: true},
		{name: "a long line that is not a request", configure: headerLimit, sent: strings.Repeat("x", 2000), want: errorAndClose(414, http1.ErrTargetTooLong), closesClient: true},

		{name: "a body at the limit", configure: body, sent: "POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 5\r\n\r\nhello", row: []upstreamStep{{expect: "POST / HTTP/1.1\r\nHost: h\r\n{proxy}Content-Length: 5\r\n\r\nhello", reply: emptyResponse}}, want: emptyResponse},
		{name: "a buffered body above the limit", configure: body, sent: "POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 6\r\n\r\nhello!", want: errorResponse(413, bodyTooLarge(5), "")},
		{name: "an unsent body above the limit", configure: body, sent: "POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 600\r\n\r\n" + secondRequest, want: tooLarge, closesClient: true},
		{name: "a body above the limit that waits for 100", configure: body, sent: "POST / HTTP/1.1\r\nHost: h\r\nExpect: 100-continue\r\nContent-Length: 6\r\n\r\n", want: tooLarge, closesClient: true},
		{name: "chunks at the limit", configure: body, sent: chunked + "2\r\nhe\r\n3\r\nllo\r\n0\r\n\r\n", row: []upstreamStep{{expect: forwardedChunked + "5\r\nhello\r\n0\r\n\r\n", reply: emptyResponse}}, want: emptyResponse},
		{name: "a chunk above the limit", configure: body, sent: chunked + "6\r\nhello!\r\n0\r\n\r\n" + secondRequest, row: []upstreamStep{{expect: forwardedChunked}}, want: tooLarge, closesClient: true, closesUpstream: true},
		{name: "chunks above the limit together", configure: body, sent: chunked + "3\r\nhel\r\n", row: []upstreamStep{{expect: forwardedChunked + "3\r\nhel\r\n", reply: hint}}, want: hint, more: []clientStep{{"3\r\nlo!\r\n0\r\n\r\n" + secondRequest, tooLarge}}, closesClient: true, closesUpstream: true},
		{name: "a huge chunk size", configure: body, sent: chunked + "ffffffff\r\nhello!", row: []upstreamStep{{expect: forwardedChunked}}, want: tooLarge, closesClient: true, closesUpstream: true},

		{name: "a stalled request line", configure: func(c *Config, _ *Service) { c.HeaderTimeout = 100 * time.Millisecond }, sent: "GET / HT", want: errorAndClose(408, errHeaderTimeout), closesClient: true},
		{name: "a stalled header", configure: func(c *Config, _ *Service) { c.HeaderTimeout = 100 * time.Millisecond }, sent: "GET / HTTP/1.1\r\nHost: h\r\n", want: errorAndClose(408, errHeaderTimeout), closesClient: true},
		{name: "a stalled body", configure: func(c *Config, _ *Service) { c.BodyTimeout = 300 * time.Millisecond }, sent: "POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 5\r\n\r\n",
			row: []upstreamStep{{expect: "POST / HTTP/1.1\r\nHost: h\r\n{proxy}Content-Length: 5\r\n\r\n"}}, want: errorAndClose(408, errBodyTimeout), closesClient: true, closesUpstream: true},
		{name: "a stalled chunked body", configure: func(c *Config, _ *Service) { c.BodyTimeout = 300 * time.Millisecond }, sent: chunked,
			row: []upstreamStep{{expect: forwardedChunked}}, want: errorAndClose(408, errBodyTimeout), closesClient: true, closesUpstream: true},
	})
}

// TestWireLocalResponses covers requests that no row serves. The connection stays open if the
// request's end is known.
func TestWireLocalResponses(t *testing.T) {
	noRoute := func(_ *Config, s *Service) { s.Routes = []string{"/honest"} }
	runWireCases(t, []wireCase{
		{name: "no service", configure: noRoute, sent: getRequest, want: errorResponse(404, errNoService, "")},
		{name: "no service, and close", configure: noRoute, sent: "GET / HTTP/1.1\r\nHost: h\r\nConnection: close\r\n\r\n" + secondRequest, want: errorAndClose(404, errNoService), closesClient: true},
		{name: "no service, with a body", configure: noRoute, sent: "POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 5\r\n\r\nhello", want: errorResponse(404, errNoService, "")},
		{name: "no service, with a body to come", configure: noRoute, sent: "POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 500\r\n\r\n" + secondRequest, want: errorAndClose(404, errNoService), closesClient: true},
		{name: "no service, with chunks", configure: noRoute, sent: "POST / HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n" + secondRequest, want: errorAndClose(404, errNoService), closesClient: true},
		{name: "no service, HTTP/1.0 with keep-alive", configure: noRoute, sent: "GET / HTTP/1.0\r\nConnection: keep-alive\r\n\r\n", want: errorResponse(404, errNoService, "Connection: keep-alive\r\n")},
		{name: "no service, HEAD", configure: noRoute, sent: "HEAD / HTTP/1.1\r\nHost: h\r\n\r\n", want: withoutBody(errorResponse(404, errNoService, ""))},
		{name: "no service, HEAD and close", configure: noRoute, sent: "HEAD / HTTP/1.1\r\nHost: h\r\nConnection: close\r\n\r\n" + secondRequest, want: withoutBody(errorAndClose(404, errNoService)), closesClient: true},
		{name: "the liveness endpoint", configure: noRoute, sent: "GET /-/alive HTTP/1.1\r\nHost: h\r\n\r\n", want: "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n"},
		{name: "an internal path", sent: "POST /api/v1/_crash HTTP/1.1\r\nHost: h\r\nContent-Length: 5\r\n\r\nhello", want: errorResponse(403, errInternalPath, "")},
		{name: "an internal path, in an absolute target", sent: "POST http://h/x/../api/v1/%5Fcrash HTTP/1.1\r\nHost: h\r\nContent-Length: 0\r\n\r\n", want: errorResponse(403, errInternalPath, "")},
	})
}

// withoutBody returns a response as it would be sent for HEAD.
func withoutBody(resp string) string {
	header, _, _ := strings.Cut(resp, "\r\n\r\n")
	return header + "\r\n\r\n"
}
