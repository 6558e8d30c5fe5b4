package proxy

import (
	"bytes"
	"strings"
)

// fieldID identifies a header field that the proxy treats specially.
type fieldID uint8

const (
	fieldOther fieldID = iota
	fieldHost
	fieldConnection
	fieldContentLength
	fieldTransferEncoding
	fieldTE
	fieldTrailer
	fieldUpgrade
	fieldExpect
	fieldDate
	fieldMaxForwards
	fieldForwarded
	fieldForwardedFor
	fieldForwardedProto
	fieldForwardedHost
	fieldProxyInfo // client address or original URL as reported by some proxy
	fieldAlias     // looks like another field to CGI programs, or is unsafe for them
	fieldRequestID
	fieldKeepAlive
	fieldHopByHop // other hop-by-hop fields, which are never forwarded
	fieldOrch     // X-Orch-* fields, which only this node may set
)

// classifyField returns the ID of a field name. Servers that turn fields into environment variables
// treat underscores, and some all punctuation, like dashes. Such a spelling of a known field is an
// alias and must not be forwarded.
func classifyField(b []byte) fieldID {
	if n := lookupField(b); n != fieldOther {
		return n
	}
	if isProxyInfoField(b) {
		return fieldProxyInfo
	}

	if allInClass(b, isPlainName) {
		return fieldOther
	}

	var buf [maxKnownFieldLen]byte
	dashed := buf[:copy(buf[:], b)] // of a longer name, only the prefix X-Forwarded- can match
	for i, c := range dashed {
		if byteClasses[c]&isPlainName == 0 {
			dashed[i] = '-'
		}
	}

	if lookupField(dashed) != fieldOther || isProxyInfoField(dashed) {
		return fieldAlias
	}
	return fieldOther
}

const maxKnownFieldLen = 32 // more than the length of the longest known field name

// isProxyInfoField reports whether b names a field in which proxies report the original client or
// request. That includes everything that starts with X-Forwarded-.
func isProxyInfoField(b []byte) bool {
	if len(b) < 9 {
		return false
	}

	switch b[0] | 0x20 {
	case 'x':
		for _, s := range [...]string{"x-real-ip", "x-client-ip", "x-cluster-client-ip", "x-original-url", "x-rewrite-url"} {
			if equalFold(b, s) {
				return true
			}
		}
		return len(b) > 12 && equalFold(b[:12], "x-forwarded-")
	case 't':
		return equalFold(b, "true-client-ip")
	case 'c':
		return equalFold(b, "cf-connecting-ip")
	case 'f':
		return equalFold(b, "fastly-client-ip")
	}

	return false
}

// lookupField switches on the length first, which is enough to rule out most names.
func lookupField(b []byte) fieldID {
	is := func(s string, n fieldID) fieldID {
		if equalFold(b, s) {
			return n
		}
		return fieldOther
	}

	switch len(b) {
	case 2:
		return is("te", fieldTE)
	case 4:
		return max(is("host", fieldHost), is("date", fieldDate))
	case 5:
		return is("proxy", fieldAlias) // becomes HTTP_PROXY, which CGI programs obey
	case 6:
		return is("expect", fieldExpect)
	case 7:
		return max(is("upgrade", fieldUpgrade), is("trailer", fieldTrailer))
	case 9:
		return is("forwarded", fieldForwarded)
	case 10:
		return max(is("connection", fieldConnection), is("keep-alive", fieldKeepAlive))
	case 11:
		return max(is("x-orch-node", fieldOrch), is("x-orch-turn", fieldOrch))
	case 12:
		return max(is("x-request-id", fieldRequestID), is("max-forwards", fieldMaxForwards))
	case 14:
		return max(is("content-length", fieldContentLength), is("http2-settings", fieldHopByHop))
	case 15:
		return is("x-forwarded-for", fieldForwardedFor)
	case 16:
		switch b[0] | 0x20 {
		case 'x':
			return max(is("x-forwarded-host", fieldForwardedHost), is("x-orch-container", fieldOrch))
		case 'p':
			return is("proxy-connection", fieldHopByHop)
		}
	case 17:
		switch b[0] | 0x20 {
		case 't':
			return is("transfer-encoding", fieldTransferEncoding)
		case 'x':
			return is("x-forwarded-proto", fieldForwardedProto)
		}
	case 18:
		return is("proxy-authenticate", fieldHopByHop)
	case 19:
		return is("proxy-authorization", fieldHopByHop)
	}

	return fieldOther
}

// isEssentialField reports whether dropping the named field would change the message's meaning.
// Connection may not list such a field.
func isEssentialField[T []byte | string](b T) bool {
	for _, s := range [...]string{"host", "content-length", "transfer-encoding", "authorization", "cookie", "forwarded", "x-real-ip"} {
		if equalFold(b, s) {
			return true
		}
	}
	return len(b) > 12 && equalFold(b[:12], "x-forwarded-")
}

// headerField is one header line. Its slices point into the read buffer.
type headerField struct {
	name, value []byte
	id          fieldID
	drop        bool // listed in Connection
}

// header holds what request and response headers have in common.
type header struct {
	fields            []headerField
	minor             byte  // minor version of HTTP/1.x
	length            int64 // Content-Length, or -1 if absent
	chunked           bool
	connClose         bool   // Connection: close
	connKeepAlive     bool   // Connection: keep-alive
	connUpgrade       bool   // Connection: upgrade
	trailers          bool   // TE: trailers
	protocol          []byte // the value of Upgrade
	transferEncodings int    // number of Transfer-Encoding fields
	hasDate           bool
	keepAliveSeconds  int64 // timeout parameter of Keep-Alive
	limits            *headerLimits
}

func (h *header) reset() {
	*h = header{fields: h.fields[:0], length: -1, limits: h.limits}
	if h.limits == nil {
		h.limits = &defaultHeaderLimits
	}
}

// scanHeader searches b for the end of a header, starting at from. It returns the header's length,
// or 0 and the offset at which to resume if the header is incomplete. A line that does not end in
// CRLF is an immediate error.
func scanHeader(b []byte, from int) (end, next int, err error) {
	for {
		i := bytes.IndexByte(b[from:], '\n')
		if i < 0 {
			return 0, from, nil
		}
		i += from
		if i == 0 || b[i-1] != '\r' {
			return 0, 0, errLineEnding
		}
		if (i >= 3 && b[i-2] == '\n') || i == 1 { // an empty line
			return i + 1, 0, nil
		}
		from = i + 1
	}
}

// parseFields parses the field lines in b, which ends with the empty line.
func (h *header) parseFields(b []byte) error {
	for {
		end := bytes.IndexByte(b, '\n')
		if end < 1 || b[end-1] != '\r' {
			return errField
		}

		line := b[:end-1]
		b = b[end+1:]
		if len(line) == 0 {
			return nil
		}
		if len(h.fields) >= h.limits.fields {
			return errTooManyFields
		}

		colon := bytes.IndexByte(line, ':')
		if colon < 1 || !allInClass(line[:colon], isToken) {
			return errField // includes obs-fold and whitespace before the colon
		}

		value := trimOWS(line[colon+1:])
		if !validFieldValue(value) {
			return errField
		}

		f := headerField{name: line[:colon], value: value, id: classifyField(line[:colon])}
		h.fields = append(h.fields, f)
		if f.id != fieldOther {
			if err := h.applyField(f); err != nil {
				return err
			}
		}
	}
}

// applyField records what a field says about the message's framing and connection.
func (h *header) applyField(f headerField) error {
	switch f.id {
	case fieldContentLength:
		n, ok := parseDecimal(f.value)
		if !ok {
			return errContentLength
		}
		if h.length >= 0 && h.length != n {
			return errContentLength // it contradicts an earlier Content-Length
		}
		h.length = n
	case fieldTransferEncoding:
		h.transferEncodings++
		h.chunked = equalFold(f.value, "chunked")
		if !h.chunked || h.transferEncodings > 1 {
			return errTransferEncoding
		}
	case fieldConnection:
		return h.parseConnectionOptions(f.value)
	case fieldTE:
		h.trailers = h.trailers || hasToken(f.value, "trailers")
	case fieldUpgrade:
		h.protocol = f.value
	case fieldDate:
		h.hasDate = true
	case fieldKeepAlive:
		h.keepAliveSeconds = parseKeepAliveTimeout(f.value)
	}

	return nil
}

// parseKeepAliveTimeout returns the timeout parameter of Keep-Alive in seconds, or 0 if there is
// none.
func parseKeepAliveTimeout(value []byte) int64 {
	for len(value) > 0 {
		var t []byte
		t, value = cutToken(value)
		if i := bytes.IndexByte(t, '='); i > 0 && equalFold(trimOWS(t[:i]), "timeout") {
			n, _ := parseDecimal(trimOWS(t[i+1:]))
			return min(n, 1e6)
		}
	}
	return 0
}

// parseConnectionOptions records the options in a Connection field.
func (h *header) parseConnectionOptions(value []byte) error {
	for len(value) > 0 {
		var t []byte
		t, value = cutToken(value)
		switch {
		case equalFold(t, "close"):
			h.connClose = true
		case equalFold(t, "keep-alive"):
			h.connKeepAlive = true
		case equalFold(t, "upgrade"):
			h.connUpgrade = true
		case isEssentialField(t):
			return errConnectionHeader
		}
	}
	return nil
}

// maxConnectionOptions limits the options in Connection, because each is compared with all fields.
// Real clients send three or four at most.
const maxConnectionOptions = 64

// finishParse runs the checks that need the complete header, and marks the fields listed in
// Connection.
func (h *header) finishParse() error {
	if h.chunked && h.length >= 0 {
		return errBothLengths
	}
	if h.chunked && h.minor == 0 {
		return errTransferEncoding
	}

	options := 0
	for i := range h.fields {
		if h.chunked && h.fields[i].id == fieldTrailer && announcesFraming(h.fields[i].value) {
			return errField
		}
		if h.fields[i].id != fieldConnection {
			continue
		}

		for value := h.fields[i].value; len(value) > 0; {
			var t []byte
			t, value = cutToken(value)
			options++
			if options > maxConnectionOptions {
				return errTooManyOptions
			}
			if len(t) == 0 || equalFold(t, "close") || equalFold(t, "keep-alive") || equalFold(t, "upgrade") {
				continue
			}

			for j := range h.fields {
				if f := &h.fields[j]; len(f.name) == len(t) && bytes.EqualFold(f.name, t) {
					f.drop = true
					h.hasDate = h.hasDate && f.id != fieldDate
				}
			}
		}
	}

	return nil
}

// announcesFraming reports whether a Trailer value lists a field that affects message framing.
func announcesFraming(value []byte) bool {
	for len(value) > 0 {
		var t []byte
		t, value = cutToken(value)
		if id := classifyField(t); id == fieldContentLength || id == fieldTransferEncoding || id == fieldTrailer {
			return true
		}
	}
	return false
}

func cutToken(value []byte) (token, rest []byte) {
	if i := bytes.IndexByte(value, ','); i >= 0 {
		return trimOWS(value[:i]), value[i+1:]
	}
	return trimOWS(value), nil
}

// hasToken reports whether a comma-separated list contains want, ignoring parameters.
func hasToken(value []byte, want string) bool {
	for len(value) > 0 {
		var t []byte
		t, value = cutToken(value)
		if i := bytes.IndexByte(t, ';'); i >= 0 {
			t = trimOWS(t[:i])
		}
		if equalFold(t, want) {
			return true
		}
	}
	return false
}

// get returns the values of a field, joined by its separator. name must be in canonical form. The result is valid
// only as long as the header.
func (h *header) get(name string) (value string) {
	var joined []byte
	for i := range h.fields {
		switch f := &h.fields[i]; {
		case !f.is(name):
		case value == "":
			value = unsafeString(f.value)
		default:
			joined = append(append(joined, separatorOf(name)...), f.value...)
		}
	}
	return value + unsafeString(joined)
}

// Add is like http.Header.Add.
func (h *header) Add(name, value string) {
	h.fields = append(h.fields, headerField{name: unsafeBytes(name), value: unsafeBytes(value)})
}

// Del is like http.Header.Del.
func (h *header) Del(name string) {
	for i := range h.fields {
		if f := &h.fields[i]; f.is(name) {
			f.drop = true
		}
	}
}

func (f *headerField) is(name string) bool {
	return len(f.name) == len(name) && !f.drop && strings.EqualFold(unsafeString(f.name), name)
}

func separatorOf(name string) string {
	if name == "Cookie" {
		return "; "
	}
	return ", "
}
