package proxy

import (
	"cmp"
	"math/rand/v2"
	"net/netip"
	"strconv"
)

// Outgoing headers are always rebuilt from the parsed form.

// peerInfo holds the client details that are the same for all requests on a connection.
type peerInfo struct {
	addr      netip.Addr
	ip        string
	forwarded string // for=…
	scheme    string
	trusted   bool
	inside    bool // it connected to a service discovery address
}

func (p *Proxy) newPeerInfo(peer netip.Addr, secure bool) peerInfo {
	// A zone means nothing to a container. It stays for the trust check, where it matches no prefix,
	// because any link can have the same link-local address.
	addr := peer.WithZone("")
	info := peerInfo{addr: addr, ip: addr.String(), forwarded: forwardedFor(addr), scheme: "http", trusted: p.cfg.trusts(peer)}
	if secure {
		info.scheme = "https"
	}
	return info
}

// forwardedFor returns the for= parameter of Forwarded (RFC 7239). IPv6 addresses are quoted.
func forwardedFor(peer netip.Addr) string {
	switch {
	case !peer.IsValid():
		return "for=unknown"
	case peer.Is4():
		return "for=" + peer.String()
	}
	return `for="[` + peer.String() + `]"`
}

// appendForwarded appends the host and proto parameters of Forwarded (RFC 7239).
func appendForwarded[T []byte | string](b []byte, host T, scheme string) []byte {
	if len(host) > 0 {
		b = append(b, `;host="`...)
		b = append(b, host...)
		b = append(b, '"')
	}
	b = append(b, ";proto="...)
	return append(b, scheme...)
}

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
			(f.id == fieldForwarded || f.id == fieldProxyInfo) && peer.trusted,
			f.id == fieldTrailer && r.chunked,
			f.id == fieldExpect && !r.hasNoBody() && r.minor == 1:
			b = f.append(b)
		}
	}

	b = r.appendForwarded(b, peer)
	if r.stripLen > 0 {
		b = appendField(b, forwardedPrefixHeader, r.target[:r.stripLen])
	}

	if r.http2 {
		b = append(b, "Via: 2.0"...)
	} else {
		b = append(append(b, "Via: 1."...), '0'+r.minor)
	}
	b = append(b, " orchd\r\nX-Request-Id: "...)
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

	switch {
	case r.wantsUpgrade():
		b = r.appendUpgrade(b)
	case r.singleUse: // without TE, because Puma and gunicorn do not find "close" in a list
		b = append(b, "Connection: close\r\n"...)
	case r.trailers:
		b = append(b, "Connection: TE\r\nTE: trailers\r\n"...)
	}

	return append(b, "\r\n"...)
}

// appendForwarded appends the X-Forwarded-* and Forwarded fields. The peer's own values are kept
// only if it is trusted.
func (r *request) appendForwarded(b []byte, peer *peerInfo) []byte {
	proto, host := false, false
	b = append(b, "X-Forwarded-For: "...)
	if peer.trusted {
		for i := range r.fields {
			if f := &r.fields[i]; f.id == fieldForwardedFor && !f.drop && len(f.value) > 0 {
				b = append(b, f.value...)
				b = append(b, ", "...)
			}
		}
	}
	b = append(b, peer.ip...)
	b = append(b, "\r\n"...)

	if peer.trusted {
		for i := range r.fields {
			switch f := &r.fields[i]; {
			case f.id == fieldForwardedProto && !proto:
				proto, b = true, f.append(b)
			case f.id == fieldForwardedHost && !host:
				host, b = true, f.append(b)
			}
		}
	}

	if !proto {
		b = append(b, "X-Forwarded-Proto: "...)
		b = append(b, peer.scheme...)
		b = append(b, "\r\n"...)
	}
	if !host && len(r.host) > 0 {
		b = appendField(b, "X-Forwarded-Host", r.host)
	}

	b = append(b, "Forwarded: "...)
	b = append(b, peer.forwarded...)
	b = appendForwarded(b, r.host, peer.scheme)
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
		case f.id == fieldOther, f.id >= fieldExpect && f.id <= fieldRequestID, f.id == fieldTrailer && re.chunked && r.trailers && r.minor == 1:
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
	fields, body := r.content(req != nil && req.acceptsHTML())
	b = append(b, "HTTP/1.1 "...)
	b = strconv.AppendInt(b, int64(r.status), 10)
	b = append(b, ' ')
	b = append(b, r.reasonPhrase()...)
	b = append(b, "\r\n"...)
	b = appendDate(b)
	b = append(b, fields...)

	if r.location != "" {
		b = append(b, "Location: "...)
		b = append(b, r.location...)
		b = append(b, "\r\n"...)
	}
	b = appendLength(b, int64(len(body)))
	if r.retryAfter() {
		b = append(b, "Retry-After: 1\r\n"...)
	}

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
