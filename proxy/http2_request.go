package proxy

import (
	"net/http"
	"strings"

	"orch/proxy/http1"
)

// An HTTP/2 request is written as HTTP/1.1 text and then parsed, so that one parser validates all requests.
// net/http has rejected line endings in its fields, so none can become another line.

// parseRequest sets bufs.req to the stream's request.
func (s *http2Stream) parseRequest() error {
	c, bufs := &s.client, s.client.bufs
	text := appendHTTP2Request(bufs.in[:0], s.in)
	bufs.in, bufs.w = text[:cap(text)], len(text)

	if len(text) > c.proxy.limits.Size {
		return http1.CheckPartialHeader(text, 0, &c.proxy.limits)
	}
	if err := bufs.req.parse(text, c.peer.scheme == "https"); err != nil {
		return err
	}
	bufs.r = bufs.w

	r := &bufs.req
	r.http2 = true
	r.Expect = false // net/http sends 100 Continue at the first read
	switch {
	case s.in.Method != r.Method: // it contains a space
		return http1.ErrRequestLine
	case s.in.ContentLength < 0, s.in.ContentLength > 0 && len(s.in.Trailer) > 0:
		r.Chunked, r.Length = true, -1
	case r.Length < 0 && (s.in.ContentLength > 0 || expectsBody(r.Method)):
		r.Length = s.in.ContentLength
	}
	return nil
}

func expectsBody(method string) bool {
	return method == http.MethodPost || method == http.MethodPut || method == http.MethodPatch
}

func appendHTTP2Request(b []byte, in *http.Request) []byte {
	b = append(b, in.Method...)
	b = append(b, ' ')
	b = append(b, in.RequestURI...)
	b = append(b, " HTTP/1.1\r\n"...)
	b = http1.AppendField(b, "Host", unsafeBytes(in.Host))

	for name, values := range in.Header {
		for _, value := range values {
			if name != "Host" || !strings.EqualFold(value, in.Host) { // the parser rejects a second one
				b = http1.AppendField(b, name, unsafeBytes(value))
			}
		}
	}

	for name := range in.Trailer {
		if http1.ForwardsTrailer(name) {
			b = http1.AppendField(b, "Trailer", unsafeBytes(name))
		}
	}

	return append(b, "\r\n"...)
}

// requestTrailers returns the field lines to forward after the body, which must have been read.
func (s *http2Stream) requestTrailers() (lines []byte) {
	for name, values := range s.in.Trailer {
		for _, value := range values {
			if http1.ForwardsTrailer(name) {
				lines = http1.AppendField(lines, name, unsafeBytes(value))
			}
		}
	}
	return lines
}
