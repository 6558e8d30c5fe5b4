package proxy

import (
	"compress/gzip"
	"encoding/hex"
	"io"
	"maps"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"

	"orch/scripts/testkit/testutil"
)

var compressibleText = strings.Repeat("x", minCompressedLength)

// serveText serves text like a file server. The query sets response fields.
func serveText(text string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		io.Copy(io.Discard, r.Body)
		w.Header().Set("Etag", `"v1"`)
		maps.Copy(w.Header(), r.URL.Query())
		content := text
		if r.URL.Path == "/short" {
			content = text[:minCompressedLength-1]
		}
		http.ServeContent(w, r, "", time.Time{}, strings.NewReader(content))
	}
}

func startCompressing(t *testing.T, pp protocolPair, f http.HandlerFunc, headers ...Header) *optionClient {
	t.Helper()
	table := untimedTable(pp.startRow(t, 1, f))
	table.Services[0].Compress, table.Services[0].Headers = true, headers
	return pp.start(t, Config{}, table)
}

// decompress requires that resp has the given coding.
func decompress(t *testing.T, resp *http.Response, coding string) (r io.Reader) {
	t.Helper()
	if got := resp.Header.Get("Content-Encoding"); got != coding {
		t.Fatalf("%s: Content-Encoding = %q, want %q", resp.Status, got, coding)
	}
	var err error
	if coding == codingGzip {
		r, err = gzip.NewReader(resp.Body)
	} else {
		r, err = zstd.NewReader(resp.Body, zstd.WithDecoderConcurrency(1)) // starts no goroutine
	}
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func expectResponseFields(t *testing.T, resp *http.Response, code int, fields ...string) {
	t.Helper()
	if resp.StatusCode != code {
		t.Errorf("%s: status = %d, want %d", resp.Request.URL, resp.StatusCode, code)
	}
	for i := 0; i < len(fields); i += 2 {
		if got := strings.Join(resp.Header.Values(fields[i]), ", "); got != fields[i+1] {
			t.Errorf("%s: %s = %q, want %q", resp.Request.URL, fields[i], got, fields[i+1])
		}
	}
}

func awaitEncodersReleased(t *testing.T, c *optionClient) {
	t.Helper()
	testutil.WaitFor(t, "all encoders are released", func() bool { return c.proxy.encoders.active.Load() == 0 })
}

func TestCompressedBodiesArriveIntact(t *testing.T) {
	text := hex.EncodeToString(randomBytes(zstdWindow))
	forEachProtocolPair(t, func(t *testing.T, pp protocolPair) {
		c := startCompressing(t, pp, serveText(text))
		for _, coding := range []string{codingGzip, codingZstd} {
			// An upload must not overwrite the request header, which is read after it.
			for method, upload := range map[string]io.Reader{"GET": nil, "POST": strings.NewReader(text)} {
				resp := c.send(t, method, "/?Vary=Cookie&Content-Digest=x", upload, "Accept-Encoding", "br", "Accept-Encoding", coding)
				if got := readText(t, decompress(t, resp, coding)); got != text {
					t.Errorf("%s, %s: got %d bytes that differ from the %d sent", method, coding, len(got), len(text))
				}
				expectResponseFields(t, resp, 200, "Etag", `W/"v1"`, "Vary", "Cookie, Accept-Encoding", "Accept-Ranges", "", "Content-Digest", "")
			}
		}
		awaitEncodersReleased(t, c)
	})
}

func TestCompressionExclusions(t *testing.T) {
	forEachProtocolPair(t, func(t *testing.T, pp protocolPair) {
		c := startCompressing(t, pp, serveText(compressibleText))
		for _, target := range []string{
			"/short", "/?Content-Type=image/png", "/?Content-Type=Text/Event-Stream%3Bcharset=utf-8",
			"/?Content-Type=application/grpc-web%2Bjson", "/?Content-Encoding=br", "/?Cache-Control=public,+No-Transform",
		} {
			resp, body := c.get(t, target, "Accept-Encoding", "gzip")
			expectResponseFields(t, resp, 200, "Etag", `"v1"`, "Vary", "")
			if !strings.HasPrefix(body, compressibleText[1:]) {
				t.Errorf("%s: body = %q, want it unchanged", target, body)
			}
		}
		for _, ranges := range []string{"bytes=0-", "bytes=0-9", "bytes=0-9,20-29"} {
			resp, _ := c.get(t, "/range", "Accept-Encoding", "gzip", "Range", ranges)
			expectResponseFields(t, resp, 206, "Content-Encoding", "", "Etag", `"v1"`, "Vary", "Accept-Encoding")
		}
		resp, _ := c.get(t, "/range?Content-Type=video/mp4", "Accept-Encoding", "gzip", "Range", "bytes=0-")
		expectResponseFields(t, resp, 206, "Vary", "")

		uncompressed := []string{"Content-Encoding", "", "Content-Length", "1024", "Etag", `"v1"`, "Vary", "Accept-Encoding"}
		expectResponseFields(t, c.send(t, "HEAD", "/head", nil, "Accept-Encoding", "gzip"), 200, uncompressed...)
		resp, _ = c.get(t, "/ignored-range", "Accept-Encoding", "gzip", "Range", "bytes=0-", "If-Range", `"v0"`)
		expectResponseFields(t, resp, 200, uncompressed...)
		resp, _ = c.get(t, "/not-accepted")
		expectResponseFields(t, resp, 200, uncompressed...)
	})
}

func TestHTTP10IsNotCompressed(t *testing.T) {
	conn := dialProxy(t, startCompressing(t, protocolPair{}, serveText(compressibleText)).proxy)
	conn.send("GET / HTTP/1.0\r\nAccept-Encoding: gzip\r\n\r\n")
	conn.readHeader()
	conn.expect(compressibleText)
	conn.Close()
}

func TestNotModifiedMatchesTheCachedResponse(t *testing.T) {
	forEachProtocolPair(t, func(t *testing.T, pp protocolPair) {
		c := startCompressing(t, pp, serveText(compressibleText))
		for _, r := range []struct{ target, tag, vary string }{
			{"/compressed", `W/"v1"`, ""},
			{"/uncompressed", `"v1"`, ""},
			{"/?Vary=Cookie", `"v1"`, "Cookie, Accept-Encoding"},
			{"/?Vary=accept-encoding", `W/"v1"`, "accept-encoding"},
		} {
			resp, _ := c.get(t, r.target, "Accept-Encoding", "gzip", "If-None-Match", r.tag)
			expectResponseFields(t, resp, 304, "Etag", r.tag, "Vary", r.vary, "Content-Encoding", "")
		}
	})
}

func TestCompressionHonoursServiceHeaders(t *testing.T) {
	forEachProtocolPair(t, func(t *testing.T, pp protocolPair) {
		for _, h := range []Header{{"Cache-Control", "no-transform"}, {"Content-Type", "image/png"}, {"Content-Encoding", ""}, {"Vary", ""}} {
			if _, body := startCompressing(t, pp, serveText(compressibleText), h).get(t, "/", "Accept-Encoding", "gzip"); body != compressibleText {
				t.Errorf("with %+v: body = %q, want it uncompressed", h, body)
			}
		}
		resp, _ := startCompressing(t, pp, serveText(compressibleText), Header{"Vary", "Origin"}).get(t, "/", "If-None-Match", `"v1"`)
		if vary := strings.Join(resp.Header["Vary"], ","); !strings.Contains(vary, "Origin") || !strings.Contains(vary, "Accept-Encoding") {
			t.Errorf("%s: Vary = %q, want Origin and Accept-Encoding", resp.Status, vary)
		}
	})
}

func TestCompressedStreams(t *testing.T) {
	forEachProtocolPair(t, func(t *testing.T, pp protocolPair) {
		complete := make(chan bool, 1)
		c := startCompressing(t, pp, func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Trailer", "X-Sum")
			io.WriteString(w, "first")
			w.(http.Flusher).Flush()
			select {
			case ok := <-complete:
				if !ok {
					panic(http.ErrAbortHandler)
				}
			case <-r.Context().Done():
			}
			io.WriteString(w, "last")
			w.Header().Set("X-Sum", "9")
		})
		for _, coding := range []string{codingGzip, codingZstd} {
			for _, ok := range []bool{false, true} {
				resp := c.send(t, "GET", "/", nil, "Accept-Encoding", coding, "Te", "trailers")
				body := decompress(t, resp, coding)
				if got := readText(t, io.LimitReader(body, 5)); got != "first" {
					t.Fatalf("%s: read %q while the container waits, want first", coding, got)
				}
				complete <- ok
				rest, err := io.ReadAll(body)
				if ok && (err != nil || string(rest) != "last" || resp.Trailer.Get("X-Sum") != "9") {
					t.Errorf("%s: rest = %q, %v with trailers %v, want last and X-Sum", coding, rest, err, resp.Trailer)
				} else if !ok && err == nil {
					t.Errorf("%s: a truncated response ended without an error", coding)
				}
			}
		}
		awaitEncodersReleased(t, c)
	})
}

func TestResponsesAboveEncoderLimitAreUncompressed(t *testing.T) {
	c := startCompressing(t, protocolPair{}, serveText(compressibleText))
	pool := &c.proxy.encoders
	pool.active.Store(maxEncoders - 1)
	last := pool.get(codingGzip)
	resp, _ := c.get(t, "/", "Accept-Encoding", "gzip")
	expectResponseFields(t, resp, 200, "Content-Encoding", "", "Content-Length", "1024", "Etag", `"v1"`)
	pool.release(last)
	resp, _ = c.get(t, "/", "Accept-Encoding", "gzip")
	expectResponseFields(t, resp, 200, "Content-Encoding", "gzip")
}

func TestReleasedEncoderDropsItsWriter(t *testing.T) {
	var pool encoderPool
	e := pool.get(codingGzip)
	e.Reset(io.Discard)
	if pool.release(e); e.out.Writer != nil {
		t.Error("a released encoder keeps its writer")
	}
}

var preferredCodings = map[string]string{
	"": "", "br": "", "gzip, deflate, br, zstd": "zstd", "GZIP": "gzip", "*": "gzip", "*, gzip;q=0": "",
	"zstd ; q=0.5, gzip;Q=0.6": "gzip", "gzip;q=0.5, identity": "", "zstd;q=NaN, gzip;q=2": "", "gzip;level=1": "",
}

func TestPreferredCoding(t *testing.T) {
	for accept, want := range preferredCodings {
		if got := preferredCoding(accept); got != want {
			t.Errorf("preferredCoding(%q) = %q, want %q", accept, got, want)
		}
	}
}
