package proxy

import (
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"

	"orch/proxy/http1"
)

// This file decides which responses are compressed, and adjusts their headers.

// minCompressedLength is the size below which a body fits in one packet anyway.
const minCompressedLength = 1024

// negotiateCompression adjusts a final response's header for a service with Compress. It returns
// the encoder for the body, which the caller must release, or nil if the body stays as it is. length
// is -1 if it is unknown. canStream is false for HTTP/1.0, which has no chunks.
func (rs *requestState) negotiateCompression(req, resp *http1.Header, code int, length int64, canStream bool) *encoder {
	if rs.inside { // between containers it would only cost CPU time
		return nil
	}

	if code == http.StatusNotModified { // caches copy these fields to the response that they have
		if rs.service.effectiveHeader(resp, "Vary") != "" { // without one, the cache keeps its own
			addVary(resp)
		}
		if strings.Contains(req.Get("If-None-Match"), "W/"+resp.Get("Etag")) {
			weakenETag(resp)
		}
		return nil
	}

	if !rs.service.isCompressible(resp, code, length) {
		return nil
	}

	addVary(resp) // also to a part, because caches combine it with the whole (RFC 9110, 15.3.7)
	coding := preferredCoding(req.Get("Accept-Encoding"))
	if coding == "" || !canStream {
		return nil
	}

	wantsWholeBody := code != http.StatusPartialContent && rs.method != http.MethodHead && req.Get("Range") == ""
	if !wantsWholeBody {
		return nil
	}

	e := rs.proxy.encoders.get(coding)
	if e == nil {
		rs.proxy.metrics.countLimit(limitEncoders)
		return nil
	}

	for _, name := range [...]string{"Content-Length", "Accept-Ranges", "Content-Md5", "Digest", "Content-Digest", "Repr-Digest"} {
		resp.Del(name) // they describe the uncompressed bytes
	}
	weakenETag(resp)
	resp.Add("Content-Encoding", coding)
	return e
}

// isCompressible reports whether a body may be compressed or, for a 206, the whole that it is part of.
func (s *service) isCompressible(resp *http1.Header, code int, length int64) bool {
	if code < http.StatusOK || code == http.StatusNoContent || code == http.StatusResetContent {
		return false
	}

	partial := code == http.StatusPartialContent
	tooShort := length >= 0 && length < minCompressedLength
	if !partial && (tooShort || resp.Get("Content-Range") != "") {
		return false
	}

	if resp.Get("Content-Encoding") != "" || s.overridesHeader([]byte("Content-Encoding")) {
		return false
	}
	if s.overridesHeader([]byte("Vary")) {
		return false // a cache would serve the compressed body to every client
	}
	if http1.HasToken(unsafeBytes(s.effectiveHeader(resp, "Cache-Control")), "no-transform") {
		return false
	}

	contentType := s.effectiveHeader(resp, "Content-Type")
	// A response with several ranges does not show the type of the whole.
	return isTextType(contentType) || (partial && strings.HasPrefix(contentType, "multipart/byteranges"))
}

// effectiveHeader returns a response field as the client will get it.
func (s *service) effectiveHeader(resp *http1.Header, name string) string {
	for _, h := range s.Headers {
		if strings.EqualFold(h.Name, name) {
			return h.Value
		}
	}
	return resp.Get(name)
}

// isTextType reports whether a Content-Type is text, or compresses as well as text.
func isTextType(contentType string) bool {
	t, _, _ := strings.Cut(contentType, ";")
	switch t = strings.ToLower(strings.TrimSpace(t)); t {
	case "text/event-stream":
		return false
	case "application/json", "application/javascript", "application/x-javascript", "application/xml",
		"application/yaml", "application/wasm", "font/ttf", "font/otf":
		return true
	}
	if strings.HasPrefix(t, "application/grpc") || strings.HasPrefix(t, "application/connect+") {
		return false // these compress each message themselves
	}
	return strings.HasPrefix(t, "text/") || strings.HasSuffix(t, "+json") || strings.HasSuffix(t, "+xml")
}

// preferredCoding returns the coding with the highest weight in Accept-Encoding, or "" for none (RFC
// 9110, 12.5.3). zstd wins a tie, but only if it is named, because old clients also send "*".
func preferredCoding(accept string) string {
	var zstd, identity, other float64
	gzip := -1.0 // until it is named
	for item := range strings.SplitSeq(accept, ",") {
		name, parameter, _ := strings.Cut(item, ";")
		name = strings.TrimSpace(name)
		switch {
		case http1.EqualFold(name, codingZstd):
			zstd = parseWeight(parameter)
		case http1.EqualFold(name, codingGzip):
			gzip = parseWeight(parameter)
		case http1.EqualFold(name, "identity"):
			identity = parseWeight(parameter)
		case name == "*":
			other = parseWeight(parameter)
		}
	}

	if gzip < 0 {
		gzip = other
	}

	best := max(zstd, gzip)
	switch {
	case best == 0 || best < identity:
		return ""
	case best == zstd:
		return codingZstd
	}

	return codingGzip
}

// parseWeight parses "q=0.5". A missing weight is 1, and a malformed one is 0.
func parseWeight(parameter string) float64 {
	if parameter = strings.TrimSpace(parameter); parameter == "" {
		return 1
	}
	name, value, _ := strings.Cut(parameter, "=")
	if q, err := strconv.ParseFloat(value, 64); err == nil && http1.EqualFold(name, "q") && q >= 0 && q <= 1 {
		return q
	}
	return 0
}

func addVary(resp *http1.Header) {
	if vary := unsafeBytes(resp.Get("Vary")); !http1.HasToken(vary, "accept-encoding") && !http1.HasToken(vary, "*") {
		resp.Add("Vary", "Accept-Encoding")
	}
}

// weakenETag marks an ETag as weak, because a strong one promises identical bytes.
func weakenETag(resp *http1.Header) {
	if tag := resp.Get("Etag"); strings.HasPrefix(tag, `"`) {
		resp.Del("Etag")
		resp.Add("ETag", "W/"+tag)
	}
}

const (
	codingZstd = "zstd"
	codingGzip = "gzip"

	// maxEncoders limits the responses that a node compresses at once, because a slow client holds
	// an encoder's memory. Further responses are sent uncompressed.
	maxEncoders = 128

	// Higher settings take much more CPU time for a few percent of the size.
	gzipLevel  = 2
	zstdWindow = 128 << 10
)

type compressor interface {
	bodyWriter
	io.Closer
	Reset(io.Writer)
}

// encoder compresses one response body at a time.
type encoder struct {
	compressor
	pool *sync.Pool
	// out is what the compressor writes to. Clearing it is cheaper than a second Reset.
	out struct{ io.Writer }
}

// Reset starts a body that is written to w.
func (e *encoder) Reset(w io.Writer) {
	e.out.Writer = w
	e.compressor.Reset(&e.out)
}

type encoderPool struct {
	active     atomic.Int32
	zstd, gzip sync.Pool
}

// get returns an encoder, or nil if too many are in use.
func (p *encoderPool) get(coding string) *encoder {
	if p.active.Add(1) > maxEncoders {
		p.active.Add(-1)
		return nil
	}
	pool := &p.gzip
	if coding == codingZstd {
		pool = &p.zstd
	}
	if e, ok := pool.Get().(*encoder); ok {
		return e
	}
	return &encoder{compressor: newCompressor(coding), pool: pool}
}

// release returns e, which may be nil, to the pool.
func (p *encoderPool) release(e *encoder) {
	if e != nil {
		e.out.Writer = nil // the pool must not keep a connection in memory
		e.pool.Put(e)
		p.active.Add(-1)
	}
}

func newCompressor(coding string) (c compressor) {
	var err error
	if coding == codingZstd {
		c, err = zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithWindowSize(zstdWindow),
			zstd.WithEncoderConcurrency(1), zstd.WithLowerEncoderMem(true), zstd.WithZeroFrames(true))
	} else {
		c, err = gzip.NewWriterLevel(nil, gzipLevel)
	}
	if err != nil {
		panic(err) // the options are constants
	}
	return c
}
