package proxy

import (
	"cmp"
	"math/rand/v2"
	"net/http"
	"strconv"
	"time"
)

// Outgoing headers are always rebuilt from the parsed form.

// requestIDLen is the length of a generated request ID. 64 random bits are enough to find a
// request.
const requestIDLen = 16

// appendRequestID appends a new request ID.
func appendRequestID(b []byte) []byte {
	n := rand.Uint64()
	for range requestIDLen {
		b = append(b, "0123456789abcdef"[n&15])
		n >>= 4
	}
	return b
}

func appendField(b []byte, name string, value []byte) []byte {
	b = append(b, name...)
	b = append(b, ": "...)
	b = append(b, value...)
	return append(b, "\r\n"...)
}

func (f *headerField) append(b []byte) []byte {
	b = append(b, f.name...)
	b = append(b, ": "...)
	b = append(b, f.value...)
	return append(b, "\r\n"...)
}

// append appends the request header to send upstream.
func (r *request) append(b []byte, peer *peerInfo) []byte {
	b = append(b, r.method...)
	b = append(b, ' ')
	b = r.appendTarget(b)
	b = append(b, " HTTP/1.1\r\nHost: "...)
	b = append(b, r.host...)
	b = append(b, "\r\n"...)

	for i := range r.fields {
		f := &r.fields[i]
		switch {
		case f.drop:
		case f.id == fieldOther, f.id == fieldDate, f.id == fieldMaxForwards && !r.usesMaxForwards(),
			f.id == fieldTrailer && r.chunked,
			f.id == fieldExpect && !r.hasNoBody() && r.minor == 1:
			b = f.append(b)
		}
	}

	b = r.appendForwarding(b, peer)
	if r.stripLen > 0 {
		b = appendField(b, forwardedPrefixHeader, r.target[:r.stripLen])
	}

	b = append(b, "X-Request-Id: "...)
	if r.id == nil {
		r.id = appendRequestID(r.idBuf[:0])
	}
	b = append(b, r.id...)
	b = append(b, "\r\n"...)

	if r.usesMaxForwards() && r.maxForwards >= 0 {
		b = append(b, "Max-Forwards: "...)
		b = strconv.AppendInt(b, r.maxForwards-1, 10)
		b = append(b, "\r\n"...)
	}

	switch {
	case r.chunked:
		b = append(b, "Transfer-Encoding: chunked\r\n"...)
	case r.length >= 0:
		b = appendLength(b, r.length)
	}

	// A server that is told to close does so even if it has not read the body. Its kernel then resets the
	// connection, and drops the end of the response.
	asksToClose := r.singleUse && r.hasNoBody()
	switch {
	case r.wantsUpgrade():
		b = r.appendUpgrade(b)
	case asksToClose && r.trailers: // Puma and gunicorn do not find "close" in a list, but the proxy closes too
		b = append(b, "Connection: TE, close\r\nTE: trailers\r\n"...)
	case asksToClose:
		b = append(b, "Connection: close\r\n"...)
	case r.trailers:
		b = append(b, "Connection: TE\r\nTE: trailers\r\n"...)
	}

	return append(b, "\r\n"...)
}

func appendLength(b []byte, n int64) []byte {
	b = append(b, "Content-Length: "...)
	b = strconv.AppendInt(b, n, 10)
	return append(b, "\r\n"...)
}

// afterResponse says what happens to the client's connection after a response.
type afterResponse uint8

const (
	thenKeepOpen afterResponse = iota
	thenClose
)

// append appends the response header for the client that sent r. after is ignored for a 1xx response.
func (re *response) append(b []byte, r *request, state *requestState, after afterResponse) []byte {
	b = append(b, "HTTP/1.1 "...)
	b = strconv.AppendInt(b, int64(re.code), 10)
	b = append(b, ' ')
	b = append(b, re.reason...)
	b = append(b, "\r\n"...)
	if re.code >= 200 && !re.hasDate {
		b = appendDate(b)
	}

	for i := range re.fields {
		f := &re.fields[i]
		switch {
		case f.drop, len(state.service.Headers) > 0 && state.service.overridesHeader(f.name):
		case f.id == fieldOther, f.id >= fieldExpect && f.id <= fieldRequestID,
			f.id == fieldTrailer && re.length < 0 && r.acceptsTrailers():
			b = f.append(b)
		}
	}

	if state.service.sticky != nil && (re.code >= 200 || re.code == 101) {
		b = state.appendStickyCookie(b)
	}
	if state.loginFields != "" && (re.code >= 200 || re.code == 101) {
		b = append(b, state.loginFields...)
	}

	if re.code == 101 {
		return append(re.appendUpgrade(b), "\r\n"...)
	}
	if re.code < 200 {
		return append(b, "\r\n"...)
	}

	b = append(b, state.service.headerLines...)
	if state.service.DebugHeaders {
		b = state.appendDebugHeaders(b)
	}

	switch {
	case re.code == 204:
	case re.length >= 0 && !re.compressed:
		b = appendLength(b, re.length)
	case re.hasNoBody(r.method), r.http2:
	case r.minor == 1:
		b = append(b, "Transfer-Encoding: chunked\r\n"...)
	}

	switch {
	case after == thenClose:
		b = append(b, "Connection: close\r\n"...)
	case r.minor == 0:
		b = append(b, "Connection: keep-alive\r\n"...)
	}

	return append(b, "\r\n"...)
}

// appendDebugHeaders appends the headers that show which node and container served the request.
func (rs *requestState) appendDebugHeaders(b []byte) []byte {
	b = append(b, "X-Orch-Node: "...)
	b = append(b, rs.proxy.cfg.Node...)
	b = append(b, "\r\nX-Orch-Container: "...)
	b = append(b, rs.service.Name...)
	b = append(b, '/')
	b = strconv.AppendInt(b, int64(rs.upstream.Number), 10)
	b = append(b, "\r\nX-Orch-Turn: "...)
	b = strconv.AppendUint(b, rs.turn, 10)
	b = append(b, ' ')
	b = append(b, cmp.Or(rs.source, "sticky")...) // a request with a sticky cookie takes no turn
	return append(b, "\r\n"...)
}

// append appends the complete response to req. req is nil if the request could not be parsed, in
// which case after must be thenClose.
func (r *localResponse) append(b []byte, req *request, after afterResponse) []byte {
	b = append(b, "HTTP/1.1 "...)
	b = strconv.AppendInt(b, int64(r.status), 10)
	b = append(b, ' ')
	b = append(b, http.StatusText(r.status)...)
	b = append(b, "\r\n"...)
	b, body := r.appendFields(b, req != nil && req.acceptsHTML())

	switch {
	case after == thenClose:
		b = append(b, "Connection: close\r\n"...)
	case req.minor == 0:
		b = append(b, "Connection: keep-alive\r\n"...)
	}

	b = append(b, "\r\n"...)
	if req != nil && req.method == "HEAD" {
		return b // a body would be read as the next response
	}

	return append(b, body...)
}

// appendFields appends the response's field lines, and returns its body.
func (r *localResponse) appendFields(b []byte, browser bool) (_, body []byte) {
	fields, body := r.content(browser)
	b = append(appendDate(b), fields...)
	if r.location != "" {
		b = appendField(b, "Location", unsafeBytes(r.location))
	}

	b = appendLength(b, int64(len(body)))
	if r.retryAfter() {
		b = append(b, "Retry-After: 1\r\n"...)
	}
	return b, body
}

// appendDate appends the Date field, which every response needs (RFC 9110, 6.6.1).
func appendDate(b []byte) []byte {
	b = append(b, "Date: "...)
	b = time.Now().UTC().AppendFormat(b, http.TimeFormat)
	return append(b, "\r\n"...)
}
