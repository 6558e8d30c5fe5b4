package proxy

import "testing"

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
		{name: "rejected in HTTP/1.0", sent: "GET /#a HTTP/1.0\r\nConnection: keep-alive\r\n\r\n" + secondRequest, want: errorAndClose(400, errTarget), closesClient: true},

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
		{name: "followed by a rejected request", sent: getRequest + "GET / HTTP/1.1\r\nHost : h\r\n\r\n" + secondRequest, row: []upstreamStep{{expect: forwardedGet, reply: one}}, want: one + errorAndClose(400, errField), closesClient: true},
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
		{name: "a bad chunk after a response", sent: chunked + "5\r\nhello\r\n", row: []upstreamStep{{expect: forwardedChunked + "5\r\nhello\r\n", reply: hint}}, want: hint, more: []clientStep{{"zz\r\n" + secondRequest, errorAndClose(400, errChunk)}}, closesClient: true, closesUpstream: true},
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
