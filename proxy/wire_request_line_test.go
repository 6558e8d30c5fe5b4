package proxy

import (
	"net"
	"strings"
	"testing"
)

// badRequestLines lists requests with an invalid or unsupported request line, Host, Connection or
// Expect.
var badRequestLines = []badRequest{
	// Versions.
	{"HTTP/0.9", "GET /\r\n", 400, errRequestLine},
	{"HTTP/0.9 with an empty line", "GET /\r\n\r\n", 400, errRequestLine},
	{"HTTP/0.9 with fields", "GET /\r\nHost: h\r\n\r\n", 400, errRequestLine},
	{"HTTP/1.2", "GET / HTTP/1.2\r\nHost: h\r\n\r\n", 505, errVersion},
	{"HTTP/2.0", "GET / HTTP/2.0\r\nHost: h\r\n\r\n", 505, errVersion},
	{"HTTP/3.1", "GET / HTTP/3.1\r\nHost: h\r\n\r\n", 505, errVersion},
	{"no version", "GET / \r\nHost: h\r\n\r\n", 400, errRequestLine},
	{"a version in lower case", "GET / http/1.1\r\nHost: h\r\n\r\n", 400, errRequestLine},
	{"a version of two digits", "GET / HTTP/1.10\r\nHost: h\r\n\r\n", 400, errRequestLine},
	{"a version of one digit", "GET / HTTP/1\r\nHost: h\r\n\r\n", 400, errRequestLine},
	{"another protocol", "GET / RTSP/1.0\r\nHost: h\r\n\r\n", 400, errRequestLine},
	{"TLS on the plain port", "\x16\x03\x01\x00\xa5\x01\x00\x00\xa1\x03\x03\n", 400, errLineEnding},
	// Request line syntax.
	{"two spaces", "GET  / HTTP/1.1\r\nHost: h\r\n\r\n", 400, errTarget},
	{"a space at the end", "GET / HTTP/1.1 \r\nHost: h\r\n\r\n", 400, errRequestLine},
	{"a tab", "GET\t/\tHTTP/1.1\r\nHost: h\r\n\r\n", 400, errRequestLine},
	{"no method", " / HTTP/1.1\r\nHost: h\r\n\r\n", 400, errRequestLine},
	{"a method that is not a token", "G(T / HTTP/1.1\r\nHost: h\r\n\r\n", 400, errRequestLine},
	{"CONNECT", "CONNECT h:443 HTTP/1.1\r\nHost: h:443\r\n\r\n", 501, errConnect},
	// Targets.
	{"a space in the target", "GET /a b" + requestTail, 400, errTarget},
	{"a fragment", "GET /#a" + requestTail, 400, errTarget},
	{"UTF-8 and a control byte in the target", "GET /\xc3\xa9\x7f" + requestTail, 400, errTarget},
	{"a target without a slash", "GET x" + requestTail, 400, errTarget},
	{"an escape without digits", "GET /%zz" + requestTail, 400, errTarget},
	{"an escape cut off", "GET /%4" + requestTail, 400, errTarget},
	{"an asterisk without OPTIONS", "GET *" + requestTail, 400, errTarget},
	// Host.
	{"no Host", "GET / HTTP/1.1\r\n\r\n", 400, errHost},
	{"two Hosts", "GET / HTTP/1.1\r\nHost: h\r\nHost: i\r\n\r\n", 400, errHost},
	{"one Host twice", "GET / HTTP/1.1\r\nHost: h\r\nHost: h\r\n\r\n", 400, errHost},
	{"two Hosts in HTTP/1.0", "GET / HTTP/1.0\r\nHost: h\r\nHost: i\r\n\r\n", 400, errHost},
	{"an empty Host", "GET / HTTP/1.1\r\nHost:\r\n\r\n", 400, errHost},
	{"an empty and a valid Host", "GET / HTTP/1.1\r\nHost:\r\nHost: h\r\n\r\n", 400, errHost},
	{"a list of Hosts", "GET / HTTP/1.1\r\nHost: h, i\r\n\r\n", 400, errHost},
	{"a Host with a user", "GET / HTTP/1.1\r\nHost: u@h\r\n\r\n", 400, errHost},
	{"a Host with a path", "GET / HTTP/1.1\r\nHost: h/x\r\n\r\n", 400, errHost},
	{"a Host with a quote", "GET / HTTP/1.1\r\nHost: h\"\r\n\r\n", 400, errHost},
	{"a port that is not a number", "GET / HTTP/1.1\r\nHost: h:x\r\n\r\n", 400, errHost},
	{"two ports", "GET / HTTP/1.1\r\nHost: h:1:2\r\n\r\n", 400, errHost},
	{"a port of six digits", "GET / HTTP/1.1\r\nHost: h:100000\r\n\r\n", 400, errHost},
	{"a port without a Host", "GET / HTTP/1.1\r\nHost: :80\r\n\r\n", 400, errHost},
	{"an unterminated IPv6 address", "GET / HTTP/1.1\r\nHost: [::1\r\n\r\n", 400, errHost},
	{"an address and a name", "GET / HTTP/1.1\r\nHost: [::1]h\r\n\r\n", 400, errHost},
	{"an escape in Host without digits", "GET / HTTP/1.1\r\nHost: %zz\r\n\r\n", 400, errHost},
	// The target has a different host or scheme.
	{"a target of another host", "GET http://other/" + requestTail, 400, errHost},
	{"a target of another port", "GET http://h:8080/" + requestTail, 400, errHost},
	{"a target with a user", "GET http://u@h/" + requestTail, 400, errHost},
	{"a target without a host", "GET http:///" + requestTail, 400, errHost},
	{"a target with a host and no Host", "GET http://h/ HTTP/1.1\r\n\r\n", 400, errHost},
	{"a target of https on the plain port", "GET https://h/" + requestTail, 400, errTarget},
	{"a target of another scheme", "GET ftp://h/" + requestTail, 400, errTarget},
	// Fields that Connection must not list.
	{"Connection: content-length", "POST / HTTP/1.1\r\nHost: h\r\nConnection: content-length\r\nContent-Length: 5\r\n\r\nhello", 400, errConnectionHeader},
	{"Connection: host", "GET / HTTP/1.1\r\nHost: h\r\nConnection: close, Host\r\n\r\n", 400, errConnectionHeader},
	{"Connection: transfer-encoding", "POST / HTTP/1.1\r\nHost: h\r\nConnection: TRANSFER-ENCODING\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n", 400, errConnectionHeader},
	{"Connection: x-forwarded-for", "GET / HTTP/1.1\r\nHost: h\r\nConnection: keep-alive,x-forwarded-for\r\n\r\n", 400, errConnectionHeader},
	{"Connection: x-forwarded-anything", "GET / HTTP/1.1\r\nHost: h\r\nConnection: x-forwarded-anything\r\n\r\n", 400, errConnectionHeader},
	{"Connection: forwarded", "GET / HTTP/1.1\r\nHost: h\r\nConnection: \t, forwarded ,\r\n\r\n", 400, errConnectionHeader},
	{"Connection: x-real-ip", "GET / HTTP/1.1\r\nHost: h\r\nConnection: x-real-ip\r\n\r\n", 400, errConnectionHeader},
	{"Connection: authorization", "GET / HTTP/1.1\r\nHost: h\r\nConnection: authorization\r\nAuthorization: a\r\n\r\n", 400, errConnectionHeader},
	{"Connection: too many options", "GET / HTTP/1.1\r\nHost: h\r\nConnection: " + strings.Repeat("a, ", 65) + "a\r\n\r\n", 400, errTooManyOptions},
	{"Connection: cookie, in the second field", "GET / HTTP/1.1\r\nHost: h\r\nConnection: close\r\nConnection: cookie\r\nCookie: a\r\n\r\n", 400, errConnectionHeader},
	{"an unknown expectation", "POST / HTTP/1.1\r\nHost: h\r\nExpect: 200-ok\r\nContent-Length: 5\r\n\r\nhello", 417, errExpect},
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
