package proxy

import (
	"strings"
	"testing"
	"time"
)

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
		{name: "a header above the limit", configure: headerLimit, sent: header(1025) + secondRequest, want: errorAndClose(431, errHeaderTooLarge), closesClient: true},
		{name: "a header above the limit, unterminated", configure: headerLimit, sent: "GET / HTTP/1.1\r\nHost: h\r\nX: " + strings.Repeat("x", 2000), want: errorAndClose(431, errHeaderTooLarge), closesClient: true},
		{name: "fields at the limit", configure: headerLimit, sent: fields(8), row: []upstreamStep{{expect: strings.Replace(fields(8), "\r\n\r\n", "\r\n{proxy}\r\n", 1), reply: emptyResponse}}, want: emptyResponse},
		{name: "fields above the limit", configure: headerLimit, sent: fields(9) + secondRequest, want: errorAndClose(431, errTooManyFields), closesClient: true},
		{name: "a target at the limit", configure: headerLimit, sent: "GET " + target(64) + " HTTP/1.1\r\nHost: h\r\n\r\n", row: []upstreamStep{{expect: "GET " + target(64) + " HTTP/1.1\r\nHost: h\r\n{proxy}\r\n", reply: emptyResponse}}, want: emptyResponse},
		{name: "a target above the limit", configure: headerLimit, sent: "GET " + target(65) + " HTTP/1.1\r\nHost: h\r\n\r\n" + secondRequest, want: errorAndClose(414, errTargetTooLong), closesClient: true},
		{name: "a target above the limit, unterminated", configure: headerLimit, sent: "GET " + target(200), want: errorAndClose(414, errTargetTooLong), closesClient: true},
		{name: "a target above the limit of the header", configure: headerLimit, sent: "GET " + target(2000) + " HTTP/1.1\r\nHost: h\r\n\r\n" + secondRequest, want: errorAndClose(414, errTargetTooLong), closesClient: true},
		{name: "a long line that is not a request", configure: headerLimit, sent: strings.Repeat("x", 2000), want: errorAndClose(414, errTargetTooLong), closesClient: true},

		{name: "a body at the limit", configure: body, sent: "POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 5\r\n\r\nhello", row: []upstreamStep{{expect: "POST / HTTP/1.1\r\nHost: h\r\n{proxy}Content-Length: 5\r\n\r\nhello", reply: emptyResponse}}, want: emptyResponse},
		{name: "a buffered body above the limit", configure: body, sent: "POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 6\r\n\r\nhello!", want: errorResponse(413, bodyTooLarge(5), "")},
		{name: "an unsent body above the limit", configure: body, sent: "POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 600\r\n\r\n" + secondRequest, want: tooLarge, closesClient: true},
		{name: "a body above the limit that waits for 100", configure: body, sent: "POST / HTTP/1.1\r\nHost: h\r\nExpect: 100-continue\r\nContent-Length: 6\r\n\r\n", want: tooLarge, closesClient: true},
		{name: "chunks at the limit", configure: body, sent: chunked + "2\r\nhe\r\n3\r\nllo\r\n0\r\n\r\n", row: []upstreamStep{{expect: forwardedChunked + "2\r\nhe\r\n3\r\nllo\r\n0\r\n\r\n", reply: emptyResponse}}, want: emptyResponse},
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
