package proxy

import (
	"bytes"
	"slices"
	"unicode/utf8"
	"unsafe"
)

// request is a parsed request header. Its slices point into the client's input buffer.
type request struct {
	header
	method string
	target []byte // origin-form, not decoded
	path   string // decoded
	host   []byte
	expect bool
	id     []byte // X-Request-Id: the client's if valid, otherwise generated for the first attempt
	idBuf  [requestIDLen]byte
	// maxForwards is the value of Max-Forwards if it applies to the method, and otherwise -1.
	maxForwards int64
	stripLen    int  // bytes of target to strip before forwarding
	singleUse   bool // the connection to the row carries no further request
	http2       bool // translated from HTTP/2
}

// unsafeString returns b as a string without copying. It is valid only until b is modified.
func unsafeString(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }

// unsafeBytes returns s as a slice without copying. It must not be modified.
func unsafeBytes(s string) []byte { return unsafe.Slice(unsafe.StringData(s), len(s)) }

// parse parses a complete request header. secure is true if it arrived over TLS.
func (r *request) parse(b []byte, secure bool) error {
	r.reset()
	*r = request{header: r.header, maxForwards: -1}
	end := bytes.IndexByte(b, '\n')
	line, rest := b[:end-1], b[end+1:]
	if err := r.parseRequestLine(line); err != nil {
		return err
	}
	if err := r.parseFields(rest); err != nil {
		return err
	}
	if err := r.finishParse(); err != nil {
		return err
	}
	return r.validate(secure)
}

// parseRequestLine parses METHOD SP target SP HTTP/1.x.
func (r *request) parseRequestLine(line []byte) error {
	i := bytes.IndexByte(line, ' ')
	j := bytes.LastIndexByte(line, ' ')
	if i < 1 || j == i || !allInClass(line[:i], isToken) {
		return errRequestLine
	}

	version, target := line[j+1:], line[i+1:j]
	if len(version) != 8 || unsafeString(version[:5]) != "HTTP/" || version[6] != '.' {
		return errRequestLine
	}
	if unsafeString(version) != "HTTP/1.1" && unsafeString(version) != "HTTP/1.0" {
		return errVersion
	}
	r.minor = version[7] - '0'

	if len(target) > r.limits.target {
		return errTargetTooLong
	}
	if len(target) == 0 {
		return errTarget
	}
	if !allInClass(target, isTarget) {
		if slices.ContainsFunc(target, isForbiddenInTarget) {
			return errTarget
		}
		target = escapeTarget(target) // curl, PHP and Java send UTF-8 as it is
	}

	r.method, r.target = unsafeString(line[:i]), target
	if r.method == "CONNECT" {
		return errConnect
	}

	return nil
}

// isForbiddenInTarget reports whether servers may disagree on what a byte in a request target means.
func isForbiddenInTarget(c byte) bool { return c < utf8.RuneSelf && byteClasses[c]&isTarget == 0 }

// escapeTarget percent-encodes the bytes that HTTP/1.1 forbids in a request target.
func escapeTarget(target []byte) (escaped []byte) {
	const digits = "0123456789ABCDEF"
	for _, c := range target {
		if byteClasses[c]&isTarget == 0 {
			escaped = append(escaped, '%', digits[c>>4], digits[c&15])
		} else {
			escaped = append(escaped, c)
		}
	}
	return escaped
}

// validate checks the target and fields together, and extracts the host, path and request ID.
func (r *request) validate(secure bool) error {
	hosts := 0
	for i := range r.fields {
		switch f := &r.fields[i]; f.id {
		case fieldHost:
			hosts++
			r.host = f.value
			if f.drop {
				return errConnectionHeader
			}
		case fieldExpect:
			if !equalFold(f.value, "100-continue") {
				return errExpect
			}
			r.expect = r.minor == 1
		case fieldMaxForwards:
			if n, ok := parseDecimal(f.value); ok && r.usesMaxForwards() {
				r.maxForwards = n
			}
		case fieldRequestID:
			if validRequestID(f.value) {
				r.id = f.value
			}
		}
	}

	missingHost := len(r.host) == 0 && r.minor == 1 // HTTP/1.0 needs none
	if hosts > 1 || missingHost || !validHost(r.host) {
		return errHost
	}

	if r.target[0] != '/' {
		if err := r.parseAbsoluteForm(secure); err != nil {
			return err
		}
	}

	path := r.target
	if i := bytes.IndexByte(path, '?'); i >= 0 {
		path = path[:i]
	}

	if bytes.IndexByte(path, '%') < 0 {
		r.path = unsafeString(path)
		return nil
	}
	if !escapesValid(path) {
		return errTarget
	}

	r.path = percentDecode(unsafeString(path))
	return nil
}

// parseAbsoluteForm converts an absolute-form target to origin-form. Its scheme must match the
// connection, and its host must match Host. The asterisk-form is allowed for OPTIONS.
func (r *request) parseAbsoluteForm(secure bool) error {
	scheme := "http://"
	if secure {
		scheme = "https://"
	}

	t := r.target
	if r.method == "OPTIONS" && len(t) == 1 && t[0] == '*' {
		return nil
	}
	if len(t) < len(scheme) || !equalFold(t[:len(scheme)], scheme) {
		return errTarget
	}

	t = t[len(scheme):]
	i := bytes.IndexAny(t, "/?")
	host := t
	if i >= 0 {
		host = t[:i]
	}
	if len(host) == 0 || !bytes.EqualFold(host, r.host) {
		return errHost
	}

	switch {
	case i < 0:
		r.target = []byte("/")
	case t[i] == '?':
		return errTarget // would need a slash to be inserted; no real client sends this
	default:
		r.target = t[i:]
	}

	return nil
}

// validHost reports whether b is a valid Host value: a name or address with an optional port.
func validHost(b []byte) bool {
	if len(b) > 0 && b[0] == '[' {
		i := bytes.IndexByte(b, ']')
		if i < 2 || !allInClass(b[:i], isHost) {
			return false
		}
		return validPort(b[i+1:])
	}
	if i := bytes.IndexByte(b, ':'); i >= 0 {
		return i > 0 && validPort(b[i:]) && validHost(b[:i])
	}
	return allInClass(b, isHost) && !bytes.ContainsAny(b, "[]") && escapesValid(b)
}

func validPort(b []byte) bool {
	if len(b) == 0 {
		return true
	}
	for _, c := range b[1:] {
		if c < '0' || c > '9' {
			return false
		}
	}
	return b[0] == ':' && len(b) <= 6
}

// validRequestID reports whether a client's request ID is safe to keep and write to logs.
func validRequestID[T []byte | string](b T) bool {
	if len(b) == 0 || len(b) > 128 {
		return false
	}
	for i := range len(b) {
		if byteClasses[b[i]]&isID == 0 {
			return false
		}
	}
	return true
}

// usesMaxForwards reports whether Max-Forwards applies to the request (RFC 9110, 7.6.2).
func (r *request) usesMaxForwards() bool { return r.method == "OPTIONS" || r.method == "TRACE" }

// checkMaxForwards returns the response to a request that must not be forwarded further, or nil.
func checkMaxForwards(method string, forwards int64) error {
	switch {
	case forwards != 0:
		return nil
	case method == "TRACE":
		return errTrace
	}
	return errFinalRecipient
}

// keepAlive reports whether the client connection stays open after the response.
func (r *request) keepAlive() bool {
	if r.minor == 0 {
		return r.connKeepAlive && !r.connClose
	}
	return !r.connClose
}

// acceptsTrailers reports whether the client can receive trailers.
func (r *request) acceptsTrailers() bool { return r.http2 || (r.trailers && r.minor == 1) }

// hasNoBody reports whether the request has no body.
func (r *request) hasNoBody() bool { return !r.chunked && r.length <= 0 }

// wantsUpgrade reports whether the request asks for a protocol upgrade that may be forwarded.
func (r *request) wantsUpgrade() bool {
	return r.connUpgrade && r.minor == 1 && r.hasNoBody() && upgradeAllowed(r.method, unsafeString(r.protocol))
}
