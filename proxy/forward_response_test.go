package proxy

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"orch/scripts/testkit/testutil"
)

// TestEarlyResponse uses a row that responds before it has read the body. The client must get the
// whole response. Neither connection may be reused, because the rest of the body would be read as
// the next request.
func TestEarlyResponse(t *testing.T) {
	for name, c := range map[string]struct{ framing, rest string }{
		"a length": {"Content-Length: 43\r\n", "GET /hidden HTTP/1.1\r\nHost: h\r\n\r\n"},
		"chunks":   {"Transfer-Encoding: chunked\r\n", "GET /hidden HTTP/1.1\r\nHost: h\r\n\r\n"},
	} {
		t.Run(name, func(t *testing.T) {
			var conns atomic.Int64
			row := scriptedRow(t, 1, func(w *scriptedConn) {
				if conns.Add(1) == 1 {
					w.readHeader()
					w.send("HTTP/1.1 413 Too Large\r\nContent-Length: 2\r\n\r\nno")
				} else {
					w.readHeader()
					w.send(okResponse)
				}
				if rest, _ := io.ReadAll(w.in); bytes.Contains(rest, []byte("/next")) {
					t.Errorf("the connection was reused: %q", rest)
				}
			})
			p := startWithConfig(t, Config{}, withoutBuffer(withKeepAlive(untimedTable(row))))
			w := dialProxy(t, p)
			w.send("POST / HTTP/1.1\r\nHost: h\r\n" + c.framing + "\r\n")
			if header := w.readHeader(); !strings.HasPrefix(header, "HTTP/1.1 413 ") ||
				!strings.Contains(header, "\r\nConnection: close\r\n") {
				t.Errorf("unexpected response header %q", header)
			}
			w.expect("no")
			w.send(c.rest)
			w.CloseWrite()
			w.expectEOF()
			w = dialProxy(t, p)
			w.send("GET /next HTTP/1.1\r\nHost: h\r\nConnection: close\r\n\r\n")
			if header := w.readHeader(); !strings.HasPrefix(header, "HTTP/1.1 200 ") {
				t.Errorf("unexpected second response %q", header)
			}
			if n := conns.Load(); n != 2 {
				t.Errorf("%d connections to the row, want 2", n)
			}
		})
	}
}

// TestLargeEarlyResponse is TestEarlyResponse with a body and response larger than any buffer, and
// a client that pauses once the proxy has written everything.
func TestLargeEarlyResponse(t *testing.T) {
	body := randomBytes(4 << 20)
	table := untimedTable(scriptedRow(t, 1, func(w *scriptedConn) {
		w.readHeader()
		w.send(fmt.Sprintf("HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n", len(body)))
		w.Write(body)
		io.Copy(io.Discard, w.in)
	}))
	table.Services[0].MaxBody = 0
	p := startWithConfig(t, Config{}, table)
	w := dialProxy(t, p)
	w.SetReadBuffer(64 << 10)
	w.send("POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 1000000000000\r\n\r\n")
	sent := make(chan struct{})
	go func() {
		defer close(sent)
		for data := randomBytes(64 << 10); ; {
			if _, err := w.Write(data); err != nil {
				return // the proxy has closed the connection
			}
		}
	}()
	resp, err := http.ReadResponse(w.in, nil)
	if err != nil {
		t.Fatal(err)
	}
	got, data, paused := 0, make([]byte, 32<<10), false
	for want := range slices.Chunk(body, len(data)) {
		if n, err := io.ReadFull(resp.Body, data); err != nil || !bytes.Equal(data, want) {
			t.Errorf("received %d of %d bytes: %v", got+n, len(body), err)
			break
		}
		if got += len(data); !paused && len(p.InFlight()) == 0 {
			paused = true
			awaitSweep(t, p.Proxy, 3*lingerTime)
		}
	}
	w.Close()
	<-sent
}

// TestTruncatedResponseIsDetectable checks that the client notices when a row dies in the middle of
// a response, for every framing on either side.
func TestTruncatedResponseIsDetectable(t *testing.T) {
	part := strings.Repeat("x", 100_000)
	for name, c := range map[string]struct{ version, head, part string }{
		"by length":           {"1.1", "Content-Length: 1000000\r\n", part},
		"by length, short":    {"1.1", "Content-Length: 1000\r\n", "x"},
		"by length, to 1.0":   {"1.0", "Content-Length: 1000000\r\n", part},
		"in chunks":           {"1.1", "Transfer-Encoding: chunked\r\n", "186a0\r\n" + part + "\r\n"},
		"in a chunk":          {"1.1", "Transfer-Encoding: chunked\r\n", "fffff\r\n" + part},
		"in chunks, to 1.0":   {"1.0", "Transfer-Encoding: chunked\r\n", "186a0\r\n" + part + "\r\n"},
		"until close":         {"1.1", "", part},
		"until close, to 1.0": {"1.0", "", part},
	} {
		for _, reset := range []bool{false, true} {
			if c.head == "" && !reset {
				continue // a clean close is the normal end of such a response
			}
			t.Run(fmt.Sprintf("%s, reset %t", name, reset), func(t *testing.T) {
				arrived := make(chan struct{})
				p := startWithConfig(t, Config{}, untimedTable(scriptedRow(t, 1, func(w *scriptedConn) {
					w.readHeader()
					w.send("HTTP/1.1 200 OK\r\n" + c.head + "\r\n" + c.part)
					<-arrived
					if reset {
						w.SetLinger(0)
					}
				})))
				w := dialProxy(t, p)
				w.send("GET / HTTP/" + c.version + "\r\nHost: h\r\n\r\n")
				resp, err := http.ReadResponse(w.in, nil)
				if err != nil {
					t.Fatal(err)
				}
				if _, err := io.ReadFull(resp.Body, make([]byte, 1)); err != nil {
					t.Fatal(err)
				}
				close(arrived)
				if n, err := io.Copy(io.Discard, resp.Body); err == nil {
					t.Errorf("read %d bytes and a clean EOF, want an error", n+1)
				}
			})
		}
	}
}

// TestRowHalfCloses checks that a connection that the row closes after its response is not reused.
func TestRowHalfCloses(t *testing.T) { forEachClientProtocol(t, testRowHalfCloses) }

func testRowHalfCloses(t *testing.T, pp protocolPair) {
	for name, resp := range map[string]string{
		"Connection: close": "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 2\r\n\r\nok",
		"body until close":  "HTTP/1.1 200 OK\r\n\r\nok",
		"HTTP/1.0":          "HTTP/1.0 200 OK\r\nContent-Length: 2\r\n\r\nok",
	} {
		t.Run(name, func(t *testing.T) {
			closed := make(chan struct{}, 3)
			p := startWithConfig(t, Config{}, withKeepAlive(untimedTable(scriptedRow(t, 1, func(w *scriptedConn) {
				w.readHeader()
				w.expect("hello")
				w.send(resp)
				w.CloseWrite()
				w.expectEOF()
				closed <- struct{}{}
			}))))
			for range 3 {
				resp, body := pp.do(t, "POST", p.url+"/", "hello")
				if resp.StatusCode != 200 || body != "ok" {
					t.Errorf("unexpected response %s %q", resp.Status, body)
				}
				await(t, closed, "the upstream connection to close")
			}
		})
	}
}

// TestClientDisconnectClosesUpstream covers a row that is responding, silent, or reading the body.
func TestClientDisconnectClosesUpstream(t *testing.T) {
	for name, c := range map[string]struct {
		request string
		row     func(w *scriptedConn, leave func())
	}{
		"in a response": {"GET / HTTP/1.1\r\nHost: h\r\n\r\n", func(w *scriptedConn, leave func()) {
			w.send("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n")
			leave()
			tick := time.NewTicker(time.Millisecond)
			defer tick.Stop()
			for {
				if _, err := io.WriteString(w, "5\r\nhello\r\n"); err != nil {
					return
				}
				<-tick.C
			}
		}},
		"in a stream that pauses": {"GET / HTTP/1.1\r\nHost: h\r\n\r\n", func(w *scriptedConn, leave func()) {
			w.send("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n5\r\nhello\r\n")
			leave()
			w.expectEOF()
		}},
		"before a response": {"GET / HTTP/1.1\r\nHost: h\r\n\r\n", func(w *scriptedConn, leave func()) {
			leave()
			w.expectEOF()
		}},
		"before the response to a body": {"POST / HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\n\r\n5\r\nhello\r\n0\r\n\r\n", func(w *scriptedConn, leave func()) {
			w.expect("5\r\nhello\r\n0\r\n\r\n")
			leave()
			w.expectEOF()
		}},
		"in its body": {"POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 100\r\n\r\nhello", func(w *scriptedConn, leave func()) {
			w.expect("hello")
			leave()
			w.expectEOF()
		}},
	} {
		t.Run(name, func(t *testing.T) {
			left, ended := make(chan struct{}), make(chan struct{})
			table := withoutBuffer(untimedTable(scriptedRow(t, 1, func(w *scriptedConn) {
				w.readHeader()
				c.row(w, func() { close(left) })
				close(ended)
			})))
			registry := prometheus.NewRegistry()
			p := startWithConfig(t, Config{HalfCloseTimeout: 100 * time.Millisecond, Registry: registry}, table)
			w := dialProxy(t, p)
			w.send(c.request)
			await(t, left, "the request")
			if strings.HasPrefix(name, "in a") {
				w.readHeader()
			}
			w.Close()
			await(t, ended, "the upstream connection to close")
			testutil.WaitFor(t, "the row is released", func() bool { return len(p.InFlight()) == 0 })
			if n := p.suspected.count(); n > 0 {
				t.Errorf("suspected = %v, want none", p.suspected.rows)
			}
			code, number := "499", 0
			switch {
			case strings.HasPrefix(name, "in a"):
				code, number = "200", 1
			case name == "in its body": // the client might still read a response
				code = "400"
			}
			want := fmt.Sprintf(`orch_proxy_requests_total{code=%q,number="%d",service="acts"} 1`, code, number)
			awaitMetrics(t, registry, want)
		})
	}
}

// TestResponseTrailers checks that trailers are forwarded to a client that sent TE: trailers.
func TestResponseTrailers(t *testing.T) {
	p := startWithConfig(t, Config{}, untimedTable(scriptedRow(t, 1, func(w *scriptedConn) {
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
		if got := resp.Trailer.Get("X-Sum"); (wantsTrailers && got != "1") || (!wantsTrailers && got != "") {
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
func TestRequestTrailers(t *testing.T) { forEachRowProtocol(t, testRequestTrailers) }

func testRequestTrailers(t *testing.T, pp protocolPair) {
	seen := make(chan http.Header, 1)
	p := startWithConfig(t, Config{}, untimedTable(pp.startRow(t, 1, func(_ http.ResponseWriter, r *http.Request) {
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
func TestChunksToHTTP10(t *testing.T) {
	for _, keep := range []string{"", "Connection: keep-alive\r\n"} {
		p := startWithConfig(t, Config{}, untimedTable(scriptedRow(t, 1, func(w *scriptedConn) {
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
