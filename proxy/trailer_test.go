package proxy

import (
	"io"
	"net/http"
	"strings"
	"testing"
)

// TestResponseTrailers checks that trailers are forwarded to a client that sent TE: trailers.
func TestResponseTrailers(t *testing.T) { onBothPaths(t, testResponseTrailers) }

func testResponseTrailers(t *testing.T, via requestPath) {
	p := via.startWithConfig(t, Config{}, untimedTable(scriptedRow(t, 1, func(w *scriptedConn) {
		for w.readHeader() != "" {
			w.send("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\nTrailer: X-Sum\r\n\r\n2\r\nok\r\n0\r\nX-Sum: 1\r\n\r\n")
		}
	})))
	for _, wantsTrailers := range []bool{true, false} {
		w := dialProxy(t, p)
		te := ""
		if wantsTrailers {
			te = "TE: trailers\r\n"
		}
		w.send("GET / HTTP/1.1\r\nHost: h\r\nConnection: close\r\n" + te + "\r\n")
		resp, err := http.ReadResponse(w.in, nil)
		if err != nil {
			t.Fatal(err)
		}
		body, err := io.ReadAll(resp.Body)
		if err != nil || string(body) != "ok" {
			t.Errorf("unexpected data %q, %v", body, err)
		}
		if got := resp.Trailer.Get("X-Sum"); wantsTrailers && got != "1" || !wantsTrailers && !via.netHTTP && got != "" {
			t.Errorf("TE: trailers %t: trailer = %q", wantsTrailers, got)
		}
	}
}

// TestForbiddenTrailersAreDropped checks that this happens even if the Trailer header declared
// them.
func TestForbiddenTrailersAreDropped(t *testing.T) {
	p := startWithConfig(t, Config{}, untimedTable(scriptedRow(t, 1, func(w *scriptedConn) {
		for w.readHeader() != "" {
			w.send("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\nTrailer: X-Sum, Set-Cookie\r\n\r\n2\r\nok\r\n0\r\nSet-Cookie: a=b\r\nX-Sum: 1\r\nContent-Length: 9\r\nHost: x\r\nX-Orch-Turn: 7\r\n\r\n")
		}
	})))
	w := dialProxy(t, p)
	w.send("GET / HTTP/1.1\r\nHost: h\r\nTE: trailers\r\n\r\n")
	w.readHeader()
	w.expect("2\r\nok\r\n0\r\nX-Sum: 1\r\n\r\n")
}

// TestRequestTrailers checks that trailers reach the row after the body.
func TestRequestTrailers(t *testing.T) { onBothPaths(t, testRequestTrailers) }

func testRequestTrailers(t *testing.T, via requestPath) {
	seen := make(chan http.Header, 1)
	p := via.startWithConfig(t, Config{}, untimedTable(startBackend(t, 1, func(_ http.ResponseWriter, r *http.Request) {
		io.Copy(io.Discard, r.Body)
		seen <- r.Trailer
	})))
	w := dialProxy(t, p)
	w.send("POST / HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\nTrailer: X-Sum, X-Other\r\n\r\n2\r\nhi\r\n0\r\nX-Sum: 1\r\nX-Other: 2\r\n\r\n")
	if got := await(t, seen, "the request"); got.Get("X-Sum") != "1" || got.Get("X-Other") != "2" {
		t.Errorf("trailers = %v, want X-Sum and X-Other", got)
	}
	if header := w.readHeader(); !strings.HasPrefix(header, "HTTP/1.1 200 ") {
		t.Errorf("unexpected response header %q", header)
	}
}

// TestChunksToHTTP10 checks that an HTTP/1.0 client gets a chunked body decoded, and delimited by
// close.
func TestChunksToHTTP10(t *testing.T) { onBothPaths(t, testChunksToHTTP10) }

func testChunksToHTTP10(t *testing.T, via requestPath) {
	for _, keep := range []string{"", "Connection: keep-alive\r\n"} {
		p := via.startWithConfig(t, Config{}, untimedTable(scriptedRow(t, 1, func(w *scriptedConn) {
			for w.readHeader() != "" {
				w.send("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\nTrailer: X-Sum\r\n\r\n5\r\nhello\r\n6\r\n world\r\n0\r\nX-Sum: 1\r\n\r\n")
			}
		})))
		w := dialProxy(t, p)
		w.send("GET / HTTP/1.0\r\n" + keep + "\r\n")
		if header := w.readHeader(); !strings.Contains(header, " 200 OK\r\n") ||
			strings.Contains(header, "Transfer-Encoding") || strings.Contains(header, "keep-alive") {
			t.Errorf("unexpected response header %q", header)
		}
		w.expect("hello world")
		w.expectEOF()
	}
}
