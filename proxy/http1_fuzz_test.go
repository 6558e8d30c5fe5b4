package proxy

import (
	"bufio"
	"bytes"
	"io"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"testing"

	"orch/proxy/http1"
)

// FuzzRequestHeader checks that an accepted header is forwarded as one request that net/http parses
// identically, however the input is split.
func FuzzRequestHeader(f *testing.F) {
	for _, s := range []string{
		"GET / HTTP/1.1\r\nHost: h\r\n\r\n", "GET http://h/x?y HTTP/1.1\r\nHost: h\r\n\r\n", "OPTIONS * HTTP/1.1\r\nHost: h\r\n\r\n",
		"POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 5\r\nTransfer-Encoding: chunked\r\n\r\n", "POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 5\r\nContent-Length: 6\r\n\r\n",
		"POST / HTTP/1.1\r\nHost: h\r\nContent-Length: +5\r\n\r\n", "POST / HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked, chunked\r\n\r\n", "POST / HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: \x0bchunked\r\n\r\n",
		"GET / HTTP/1.1\r\nHost: h\r\nX: a\r\n b\r\n\r\n", "GET / HTTP/1.1\r\nHost : h\r\n\r\n", "GET / HTTP/1.1\nHost: h\n\n", "GET / HTTP/1.1\r\nHost: h\r\nX: a\rb\r\n\r\n",
		"GET / HTTP/1.1\r\nHost: h\r\nHost: i\r\n\r\n", "GET / HTTP/1.1\r\n\r\n", "GET /\r\n\r\n", "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", "GET / HTTP/1.0\r\n\r\n",
		"GET / HTTP/1.1\r\nHost: h\r\nConnection: content-length, x\r\nX: 1\r\n\r\n", "GET /ws HTTP/1.1\r\nHost: h\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n",
		"GET /%zz HTTP/1.1\r\nHost: h\r\n\r\n", "GET / HTTP/1.1\r\nHost: a:b:c\r\n\r\n", "GET / HTTP/1.1\r\nHost: h\r\nExpect: 100-continue\r\nContent-Length: 3\r\n\r\n",
		"POST / HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\nTrailer: X, Content-Length\r\n\r\n",
		"GET / HTTP/1.1\r\nHost: h\r\nX-Forwarded-For: 1.2.3.4\r\nForwarded: for=x\r\nTE: trailers, gzip\r\n\r\n",
	} {
		f.Add([]byte(s))
	}
	for _, c := range append(slices.Clone(badFraming), badRequestLines...) {
		f.Add([]byte(c.sent))
	}
	for _, c := range goodRequestLines {
		f.Add([]byte(c.sent))
	}
	for _, c := range requestFields {
		f.Add([]byte("GET / HTTP/1.1\r\nHost: h\r\n" + c.sent + "\r\n"))
	}
	p := newCatchAllProxy()
	f.Fuzz(func(t *testing.T, b []byte) {
		if len(b) > http1.MaxHeaderBytes/2 {
			return // size limits have their own tests
		}
		compareRequest(p, b).requireExplained(t, kindRequest)
		end, _, err := http1.ScanHeader(b, 0)
		if pieces, perr := scanByteByByte(b); pieces != end || (perr == nil) != (err == nil) {
			t.Fatalf("%q ends at %d (%v) as a whole and at %d (%v) byte by byte", b, end, err, pieces, perr)
		}
		if err != nil || end == 0 {
			return
		}
		var r request
		if r.parse(b[:end], false) != nil {
			return
		}
		out := r.append(nil, &untrustedPeer)
		got, err := http.ReadRequest(bufio.NewReader(io.MultiReader(bytes.NewReader(out), strings.NewReader("0\r\n\r\n"))))
		if err != nil {
			t.Fatalf("%q is forwarded as %q, which net/http rejects: %v", b[:end], out, err)
		}
		chunked := len(got.TransferEncoding) > 0
		if got.Method != r.Method || got.Host != string(r.Host) || chunked != r.Chunked || !chunked && got.ContentLength != max(r.Length, 0) {
			t.Fatalf("%q is forwarded as %q, read as %s %s, length %d, chunked %t", b[:end], out, got.Method, got.Host, got.ContentLength, chunked)
		}
		if n := bytes.Count(out, []byte("\r\n\r\n")); n != 1 || !bytes.HasSuffix(out, []byte("\r\n\r\n")) || bytes.IndexByte(bytes.ReplaceAll(out, []byte("\r\n"), nil), '\n') >= 0 {
			t.Fatalf("%q is forwarded as %q", b[:end], out)
		}
		if f := got.Header.Get("X-Forwarded-For"); f != "192.0.2.1" || len(got.Header.Values("Forwarded")) != 1 || got.Header.Get("Proxy-Authorization") != "" {
			t.Fatalf("%q is forwarded as %q", b[:end], out)
		}
	})
}

// scanByteByByte scans b as if it arrived one byte at a time.
func scanByteByByte(b []byte) (end int, err error) {
	next := 0
	for n := 1; n <= len(b); n++ {
		if end, next, err = http1.ScanHeader(b[:n], next); end > 0 || err != nil {
			return end, err
		}
	}
	return 0, nil
}

// FuzzChunks checks that an accepted body matches what net/http reads, however the input is split,
// and that it survives re-encoding.
func FuzzChunks(f *testing.F) {
	for _, s := range []string{
		"5\r\nhello\r\n0\r\n\r\n", "5;a=b\r\nhello\r\n0\r\n\r\n", "5;a=\"x;\\\"\"\r\nhello\r\n0\r\nX: y\r\n\r\n", "5\nhello\r\n0\r\n\r\n", "5\r\nhello0\r\n\r\n", "05\r\nhello\r\n0\r\n\r\n",
		"0x5\r\nhello\r\n0\r\n\r\n", "-5\r\nhello\r\n0\r\n\r\n", "5 \r\nhello\r\n0\r\n\r\n", "ffffffffffffffff\r\n", "10000000000000005\r\nhello", "5;\x00\r\nhello\r\n0\r\n\r\n", "5!\r\nhello\r\n0\r\n\r\n", strings.Repeat("1;"+strings.Repeat("x", 240)+"\r\na\r\n", 80) + "0\r\n\r\n",
		"0\r\nContent-Length: 5\r\n\r\n", "0\r\nTransfer-Encoding: chunked\r\n\r\n", "0\r\n bad\r\n\r\n", "5\r\nhello\rX0\r\n\r\n", "A\r\n0123456789\r\n0\r\n\r\nGET / HTTP/1.1\r\n", "0\r\nX: y\n\r\n",
	} {
		f.Add([]byte(s))
	}
	for _, c := range badChunks {
		f.Add([]byte(c.sent))
	}
	for _, c := range goodChunks {
		f.Add([]byte(c.sent))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		compareChunks(b).requireExplained(t, kindChunkedBody)
		body, trailers, rest, err := decodeAll(b, len(b))
		piecemeal, _, restPiecemeal, errPiecemeal := decodeAll(b, 1)
		ok, okPiecemeal := err == nil, errPiecemeal == nil
		if ok != okPiecemeal || ok && (!bytes.Equal(body, piecemeal) || rest != restPiecemeal) {
			t.Fatalf("%q is %q (%t, %d left) as a whole and %q (%t, %d left) byte by byte", b, body, ok, rest, piecemeal, okPiecemeal, restPiecemeal)
		}
		if !ok {
			return
		}
		again := http1.AppendChunk(nil, body)
		if len(body) == 0 {
			again = nil
		}
		again = append(append(append(again, "0\r\n"...), trailers...), "\r\n"...)
		if got, _, left, err := decodeAll(again, len(again)); err != nil || left != 0 || !bytes.Equal(got, body) {
			t.Fatalf("%q is forwarded as %q", b, again)
		}
		for line := range strings.SplitSeq(strings.ToLower(string(trailers)), "\r\n") {
			for _, name := range []string{"content-length:", "transfer-encoding:", "host:", "connection:", "trailer:", "authorization:", "set-cookie:"} {
				if strings.HasPrefix(line, name) {
					t.Fatalf("%q has a trailer %q", b, line)
				}
			}
		}
	})
}

// decodeAll decodes a body that arrives n bytes at a time. rest is the number of bytes after it.
func decodeAll(b []byte, n int) (body, trailers []byte, rest int, err error) {
	var c http1.ChunkReader
	c.Reset()
	at, have := 0, 0
	for {
		data, taken, done, err := c.Next(b[at:have])
		if err != nil {
			return nil, nil, 0, err
		}
		body = append(body, data...)
		if at += taken; done {
			return body, c.Trailers, len(b) - at, nil
		}
		if taken == 0 {
			if have == len(b) {
				return nil, nil, 0, io.ErrUnexpectedEOF
			}
			have = min(have+max(n, 1), len(b))
		}
	}
}

// FuzzResponseHeader checks that an accepted header is forwarded as a response that net/http parses
// identically.
func FuzzResponseHeader(f *testing.F) {
	for _, s := range []string{
		"HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\n", "HTTP/1.1 204 No Content\r\n\r\n", "HTTP/1.1 204 No Content\r\nContent-Length: 5\r\n\r\n", "HTTP/1.0 200 OK\r\n\r\n", "HTTP/1.1 200\r\nTransfer-Encoding: chunked\r\n\r\n",
		"HTTP/1.1 200 OK\r\nContent-Length: 5\r\nTransfer-Encoding: chunked\r\n\r\n", "HTTP/1.1 99 X\r\n\r\n", "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n",
		"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\nTrailer: Content-Length\r\n\r\n",
		"HTTP/2.0 200 OK\r\n\r\n", "HTTP/1.1 304 Not Modified\r\nContent-Length: 7\r\n\r\n", "HTTP/1.1 200 OK\r\nX-Orch-Node: forged\r\nConnection: x, close\r\nX: 1\r\n\r\n",
	} {
		f.Add([]byte(s))
	}
	for _, c := range badResponses {
		f.Add([]byte(c.sent))
	}
	for _, c := range repairedResponses {
		f.Add([]byte(c.sent))
	}
	for _, c := range responseFields {
		f.Add([]byte(okLine + c.reply + "Content-Length: 2\r\n\r\nok"))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		compareResponse(b).requireExplained(t, kindResponse)
		end, _ := http1.ScanResponseHeader(b, 0)
		if end == 0 {
			return
		}
		var a response
		if a.parse(b[:end]) != nil || a.Code < 200 {
			return
		}
		r := request{Header: http1.Header{Minor: 1}, Method: http.MethodGet}
		out := a.append(nil, &r, &requestState{service: &service{}}, thenKeepOpen)
		got, err := http.ReadResponse(bufio.NewReader(io.MultiReader(bytes.NewReader(out), strings.NewReader("0\r\n\r\n"))), nil)
		if err != nil {
			t.Fatalf("%q is forwarded as %q, which net/http rejects: %v", b[:end], out, err)
		}
		got.Body.Close()
		if got.StatusCode != a.Code || got.Header.Get("X-Orch-Node") != "" || got.Close {
			t.Fatalf("%q is forwarded as %q, read as %d", b[:end], out, got.StatusCode)
		}
		if !a.HasNoBody(http.MethodGet) && a.Length >= 0 && got.ContentLength != a.Length {
			t.Fatalf("%q is forwarded as %q, with length %d", b[:end], out, got.ContentLength)
		}
	})
}

// Random bytes rarely form HTTP. These fuzz targets instead use their input to choose among
// fragments that are typical of attacks and old clients.

var (
	sampleMethods     = []string{"GET", "POST", "HEAD", "PUT", "OPTIONS", "CONNECT", "PRI", "get", "M-SEARCH", "G ET", "", "\x00", "DELETE", "TRACE"}
	sampleTargets     = []string{"/", "/x?y=z", "/a%20b", "/%zz", "/%2e%2e/x", "//h/x", "/a;b?c;d", "*", "h:80", "http://h/", "http://h", "http://h?x", "HTTP://H/x", "http://h:80/", "http://other/", "https://h/", "ftp://h/", "http://u:p@h/", "http://%68/", "http:///x", "http://[::1]/", "http:/x", "x", "", "/\x7f", "/ü", "/#f", "/\\", "/{|}^`\"<>", "/a b", "/\t", "http://h:/", "http://h%2f/", "/?%", "http://a,b/", "http://(h)/", "?x", "http://h//x", "http://h/?%zz"}
	sampleVersions    = []string{"HTTP/1.1", "HTTP/1.0", "HTTP/1.2", "HTTP/2.0", "HTTP/0.9", "HTTP/1.10", "HTTP/01.1", "http/1.1", "HTTP/1", "", "HTTP/1.1 ", "HTTP /1.1", "HTTP/1,1"}
	sampleLineEndings = []string{"\r\n", "\r\n", "\r\n", "\r\n", "\r\n", "\r\n", "\n", "\r", "\r\n ", "\r\n\t", "\r\r\n", ""}
	sampleFieldNames  = []string{"Host", "Host", "Host", "Content-Length", "Content-Length", "Transfer-Encoding", "Transfer-Encoding", "Connection", "Expect", "Upgrade", "TE", "Trailer", "X-Forwarded-For", "Forwarded", "X-Request-Id", "Cookie", "X", "content-length", "hOST", "Content_Length", "Content-Length ", " Host", "", "Te", "X\x00", "Proxy-Connection", "Keep-Alive", "Ä", "X(", "Via", "Content-Type", "User-Agent", "Accept-Encoding", "X-Orch-Turn", "HTTP2-Settings", "Range", "Pragma", "Authorization"}
	sampleColons      = []string{": ", ": ", ": ", ":", ":\t", " :", "", ":  ", ": \x00"}
	sampleValues      = []string{"h", "h", "h", "0", "3", "5", "5", "chunked", "chunked", "close", "keep-alive", "100-continue", "websocket", "h2c", "trailers", "Upgrade", "", "h:80", "other", "[::1]", "[::1]:80", "a:b", ":80", "h:123456", "h,i", "%68", "%zz", "a@b", "a/b", "-1", "+5", "5, 5", "5 5", "0x5", "05", "00000000000000000005", "999999999999999999999", "Chunked", "gzip, chunked", "chunked, chunked", "chunked;q=1", "\"chunked\"", "identity", "xchunked", "content-length", "host, x", "transfer-encoding", "close, content-length", "X, close", "trailers, gzip", "trailers;q=0", "100-Continue", "100-continue, x", "Content-Length", "X", "a\tb", "a\rb", "a\x00b", "a\x7fb", "ü", " h ", "h \t", "for=6.6.6.6", "6.6.6.6", "no-cache", ",", ", ,", "Upgrade, HTTP2-Settings", "keep-alive, close", "[::1", "]", "[fe80::1%25x]", "h:", "a b", "`", "h;x", "h#"}
	sampleFields      = []string{"Content-Length: 5", "Transfer-Encoding: chunked", "Connection: close", "Connection: keep-alive", "X: y", "Expect: 100-continue", "Upgrade: websocket", "Connection: Upgrade", "TE: trailers", "Connection: TE", "Trailer: X", "Host: h", "Content-Length: 0", "Trailer: Content-Length", "Trailer: X, Transfer-Encoding", "Trailer: Host", "Trailer: a b", "Transfer-Encoding:chunked", "Transfer-Encoding: Chunked ", "Content-Length:\t5 ", "Host: h:80", "Host:", "Host: [::1]", "Host: a@b", "Host: %68", "Host: h:", "Expect: x", "Expect:", "Expect: 100-Continue", "Connection: close, X", "Connection: Host", "Connection: x-forwarded-for", "Connection: ,", "Upgrade: h2c", "Upgrade: WebSocket", "Upgrade: websocket, h2c", "X-Request-Id: abc", "X-Request-Id: a b", "Proxy-Authorization: x", "Content-Length: 005", "Content-Length: 6", "Content-Length: ", "Transfer-Encoding: ", "TE: trailers;q=0.5", "Forwarded: for=x", "Cookie: a=b", "Cookie: c=d", "Content-Length: 5,5", "Date: x", "Pragma: no-cache", "Range: bytes=0-1", "User-Agent: x", "User-Agent:", "Accept-Encoding: gzip", "X: a\tb", "X: \xfc", "Keep-Alive: 5", "Proxy-Connection: close"}
	sampleStatusLines = []string{"HTTP/1.1 200 OK", "HTTP/1.1 200 OK", "HTTP/1.1 200 OK", "HTTP/1.0 200 OK", "HTTP/1.1 204 No Content", "HTTP/1.1 304 Not Modified", "HTTP/1.1 100 Continue", "HTTP/1.1 101 Switching Protocols", "HTTP/1.1 103 Early Hints", "HTTP/1.1 500 \xff", "HTTP/1.1 200", "HTTP/1.1 200 ", "HTTP/1.1  200 OK", "HTTP/1.1 20 OK", "HTTP/1.1 2000 OK", "HTTP/1.1 099 X", "HTTP/1.1 999 X", "HTTP/2.0 200 OK", "HTTP/1.2 200 OK", "http/1.1 200 OK", "HTTP/1.1 +20 OK", "HTTP/1.1 -12 OK", "ICY 200 OK", "HTTP/1.1 200\tOK", "HTTP/1.1 200 O\x00K", "HTTP/1.1\t200 OK", "HTTP/1.1", "", "HTTP/1.1 2x0 OK", "HTTP/1.1 205 Reset", "HTTP/1.1 206 P"}
	sampleChunks      = []string{"5\r\nhello\r\n", "5\r\nhello\r\n", "0\r\n\r\n", "0\r\n", "\r\n", "X: y\r\n", "5", "hello", "\r", "\n", ";a=b", ";a", ";a=\"b\"", ";a=\"b;c\"", ";a=\"\\\"\"", ";\"", "; a", " ", "\t", "00000000000000005\r\n", "0000000000000005\r\n", "ffffffffffffffff\r\n", "7fffffffffffffff\r\n", "0x5\r\n", "-5\r\n", "+5\r\n", "5\nhello\r\n", "a\r\n0123456789\r\n", "A\r\n0123456789\r\n", "000\r\n", "Content-Length: 5\r\n", "Host: x\r\n", " folded\r\n", "X : y\r\n", ": y\r\n", "X\r\n", "X: \x00\r\n", "Trailer: X\r\n", ";\x00", ";\x7f", ";ü", "GET / HTTP/1.1\r\nHost: h\r\n\r\n", "1;aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa\r\nx\r\n", "X: a\rb\r\n", "Ü: x\r\n"}
)

// fuzzChoices supplies one choice per byte. Once it is empty, the first option is always chosen.
type fuzzChoices []byte

func (c *fuzzChoices) pick(list []string) string {
	if len(*c) == 0 {
		return list[0]
	}
	i := int((*c)[0])
	*c = (*c)[1:]
	if i < 224 { // the lists start with the common cases
		return list[i%((len(list)+2)/3)]
	}
	return list[i%len(list)]
}

// lineEnding returns CRLF, except for rare input bytes.
func (c *fuzzChoices) lineEnding() string {
	if len(*c) == 0 || (*c)[0] < 0xf0 {
		if len(*c) > 0 {
			*c = (*c)[1:]
		}
		return "\r\n"
	}
	return c.pick(sampleLineEndings)
}

func (c *fuzzChoices) writeFields(b *bytes.Buffer) {
	for n := 0; len(*c) > 0 && n < 6 && (n == 0 || (*c)[0] < 0xe0); n++ {
		if kind := (*c)[0]; kind < 0xc0 {
			*c = (*c)[1:]
			b.WriteString(sampleFields[int(kind)%len(sampleFields)] + c.lineEnding())
			continue
		}
		b.WriteString(c.pick(sampleFieldNames) + c.pick(sampleColons) + c.pick(sampleValues) + c.lineEnding())
	}
	b.WriteString("\r\n")
}

func (c *fuzzChoices) writeRequest(b *bytes.Buffer) {
	b.WriteString(c.pick(sampleMethods) + " " + c.pick(sampleTargets) + " " + c.pick(sampleVersions) + c.lineEnding())
	if len(*c) > 0 && (*c)[0]&3 != 0 { // keep most requests valid
		b.WriteString("Host: h\r\n")
	}
	c.writeFields(b)
}

func (c *fuzzChoices) writeResponse(b *bytes.Buffer) {
	b.WriteString(c.pick(sampleStatusLines) + c.lineEnding())
	c.writeFields(b)
}

func (c *fuzzChoices) writeChunks(b *bytes.Buffer) {
	for n := 0; len(*c) > 0 && n < 12; n++ {
		b.WriteString(c.pick(sampleChunks))
	}
	b.WriteString("0\r\n\r\n")
}

func FuzzComposedRequest(f *testing.F) {
	p := newCatchAllProxy()
	fuzzComposed(f, func(t *testing.T, c fuzzChoices) {
		var b bytes.Buffer
		c.writeRequest(&b)
		compareRequest(p, b.Bytes()).requireExplained(t, kindRequest)
	})
}

func FuzzComposedResponse(f *testing.F) {
	fuzzComposed(f, func(t *testing.T, c fuzzChoices) {
		var b bytes.Buffer
		c.writeResponse(&b)
		compareResponse(b.Bytes()).requireExplained(t, kindResponse)
	})
}

func FuzzComposedChunks(f *testing.F) {
	fuzzComposed(f, func(t *testing.T, c fuzzChoices) {
		var b bytes.Buffer
		c.writeChunks(&b)
		compareChunks(b.Bytes()).requireExplained(t, kindChunkedBody)
	})
}

// fuzzComposed seeds a fuzz target with random choices, so that a plain test run also compares orch
// with net/http.
func fuzzComposed(f *testing.F, test func(*testing.T, fuzzChoices)) {
	r := rand.New(rand.NewPCG(1, 2))
	for range 2000 {
		c := make([]byte, r.IntN(32))
		for i := range c {
			c[i] = byte(r.Uint32())
		}
		f.Add(c)
	}
	f.Fuzz(func(t *testing.T, b []byte) { test(t, b) })
}
