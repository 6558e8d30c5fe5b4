package proxy

import (
	"bytes"
	"net/http"
	"strings"
)

// This file translates a row's HTTP/1.1 response to HTTP/2.

// writeResponse is clientConn.writeResponse for a stream. net/http sends the end of the response
// after the handler returns, which saves a frame.
func (s *http2Stream) writeResponse(rc *upstreamConn, pump *bodyPump, e *encoder, noBody bool) attemptResult {
	c := &s.client
	bufs := c.bufs
	resp := &bufs.resp
	result := attemptResult{code: resp.code, sent: sentMaybe, responded: true}
	c.awaitClient()

	result.err = s.writeHeader()
	if result.err == nil && !noBody {
		result.err = c.copyDecoded(rc, s, e)
		if result.err == nil && len(bufs.responseChunks.trailers) > 0 {
			addFieldLines(s.out.Header(), http.TrailerPrefix, bufs.responseChunks.trailers)
		}
	}

	bufs.state.servedBy = bufs.state.upstream

	delimited := noBody || !resp.endsAtEOF()
	keep := result.err == nil && delimited && bufs.endedCleanly() && pump.fullyRead()
	uploadErr := pump.stop(rc)
	if uploadErr != nil || pump.aborted() {
		keep = false
	}
	c.noteResponseError(result.err, uploadErr)

	c.releaseConn(rc, keep)
	return result
}

// writeHeader writes the parsed interim or final response header. It starts from the HTTP/1.1 form,
// so that one function decides which fields clients get.
func (s *http2Stream) writeHeader() error {
	bufs, h := s.client.bufs, s.out.Header()
	bufs.respOut = bufs.resp.append(bufs.respOut[:0], &bufs.req, &bufs.state, thenKeepOpen)
	_, fields, _ := bytes.Cut(bufs.respOut, []byte("\n"))
	h["Content-Type"], h["Content-Length"] = nil, nil // net/http must not guess them
	addFieldLines(h, "", fields)
	defer clear(h)
	return s.interruptibly(func() error {
		s.out.WriteHeader(bufs.resp.code)
		return nil
	})
}

// addFieldLines adds valid HTTP/1.1 field lines to h, with a prefix before each name.
func addFieldLines(h http.Header, prefix string, lines []byte) {
	values := make([]string, bytes.Count(lines, []byte("\n"))) // one allocation for all fields
	for line := range bytes.Lines(lines) {
		// Each line is copied separately, because HPACK's table keeps some for a long time.
		name, value, ok := strings.Cut(string(line[:len(line)-2]), ":")
		if !ok {
			return
		}
		name, values[0] = prefix+http.CanonicalHeaderKey(name), unsafeString(trimOWS(unsafeBytes(value)))
		if earlier := h[name]; earlier != nil {
			h[name] = append(earlier, values[0])
		} else {
			h[name], values = values[:1:1], values[1:]
		}
	}
}
