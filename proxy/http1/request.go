package http1

import (
	"bytes"
	"slices"
	"unicode/utf8"
)

// Request is a parsed request header. Its slices point into the client's input buffer.
type Request struct {
	Header
	Method string
	Target []byte // origin-form, not decoded
	Path   string // decoded
	Host   []byte
	Expect bool
	ID     []byte // X-Request-Id: nil unless the client has sent a valid one
	// MaxForwards is the value of Max-Forwards if it applies to the method, and otherwise -1.
	MaxForwards int64
}

// Parse parses a complete request header. secure is true if it arrived over TLS.
func (r *Request) Parse(b []byte, secure bool) error {
	r.reset()
	*r = Request{Header: r.Header, MaxForwards: -1}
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
func (r *Request) parseRequestLine(line []byte) error {
	i := bytes.IndexByte(line, ' ')
	j := bytes.LastIndexByte(line, ' ')
	if i < 1 || j == i || !allInClass(line[:i], isToken) {
		return ErrRequestLine
	}

	version, target := line[j+1:], line[i+1:j]
	if len(version) != 8 || unsafeString(version[:5]) != "HTTP/" || version[6] != '.' {
		return ErrRequestLine
	}
	if unsafeString(version) != "HTTP/1.1" && unsafeString(version) != "HTTP/1.0" {
		return ErrVersion
	}
	r.Minor = version[7] - '0'

	if len(target) > r.Limits.Target {
		return ErrTargetTooLong
	}
	if len(target) == 0 {
		return ErrTarget
	}
	if !allInClass(target, isTarget) {
		if slices.ContainsFunc(target, isForbiddenInTarget) {
			return ErrTarget
		}
		target = EscapeTarget(target) // curl, PHP and Java send UTF-8 as it is
	}

	r.Method, r.Target = unsafeString(line[:i]), target
	if r.Method == "CONNECT" {
		return ErrConnect
	}

	return nil
}

// isForbiddenInTarget reports whether servers may disagree on what a byte in a request target means.
func isForbiddenInTarget(c byte) bool { return c < utf8.RuneSelf && byteClasses[c]&isTarget == 0 }

// EscapeTarget percent-encodes the bytes that HTTP/1.1 forbids in a request target.
func EscapeTarget(target []byte) (escaped []byte) {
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
func (r *Request) validate(secure bool) error {
	hosts := 0
	for i := range r.Fields {
		switch f := &r.Fields[i]; f.ID {
		case FieldHost:
			hosts++
			r.Host = f.Value
			if f.Drop {
				return ErrConnectionHeader
			}
		case FieldExpect:
			if !EqualFold(f.Value, "100-continue") {
				return ErrExpect
			}
			r.Expect = r.Minor == 1
		case FieldMaxForwards:
			if n, ok := parseDecimal(f.Value); ok && r.UsesMaxForwards() {
				r.MaxForwards = n
			}
		case FieldRequestID:
			if validRequestID(f.Value) {
				r.ID = f.Value
			}
		}
	}

	missingHost := len(r.Host) == 0 && r.Minor == 1 // HTTP/1.0 needs none
	if hosts > 1 || missingHost || !validHost(r.Host) {
		return ErrHost
	}

	if r.Target[0] != '/' {
		if err := r.parseAbsoluteForm(secure); err != nil {
			return err
		}
	}

	path := r.Target
	if i := bytes.IndexByte(path, '?'); i >= 0 {
		path = path[:i]
	}

	if bytes.IndexByte(path, '%') < 0 {
		r.Path = unsafeString(path)
		return nil
	}
	if !escapesValid(path) {
		return ErrTarget
	}

	r.Path = PercentDecode(unsafeString(path))
	return nil
}

// parseAbsoluteForm converts an absolute-form target to origin-form. Its scheme must match the
// connection, and its host must match Host. The asterisk-form is allowed for OPTIONS.
func (r *Request) parseAbsoluteForm(secure bool) error {
	scheme := "http://"
	if secure {
		scheme = "https://"
	}

	t := r.Target
	if r.Method == "OPTIONS" && len(t) == 1 && t[0] == '*' {
		return nil
	}
	if len(t) < len(scheme) || !EqualFold(t[:len(scheme)], scheme) {
		return ErrTarget
	}

	t = t[len(scheme):]
	i := bytes.IndexAny(t, "/?")
	host := t
	if i >= 0 {
		host = t[:i]
	}
	if len(host) == 0 || !bytes.EqualFold(host, r.Host) {
		return ErrHost
	}

	switch {
	case i < 0:
		r.Target = []byte("/")
	case t[i] == '?':
		return ErrTarget // would need a slash to be inserted; no real client sends this
	default:
		r.Target = t[i:]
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

// UsesMaxForwards reports whether Max-Forwards applies to the request (RFC 9110, 7.6.2).
func (r *Request) UsesMaxForwards() bool { return r.Method == "OPTIONS" || r.Method == "TRACE" }

// KeepAlive reports whether the client connection stays open after the response.
func (r *Request) KeepAlive() bool {
	if r.Minor == 0 {
		return r.connKeepAlive && !r.ConnClose
	}
	return !r.ConnClose
}

// HasNoBody reports whether the request has no body.
func (r *Request) HasNoBody() bool { return !r.Chunked && r.Length <= 0 }

// CheckPartialHeader checks the request line and size of an incomplete or oversized header. The
// bytes before seen have already been checked.
func CheckPartialHeader(b []byte, seen int, limits *Limits) error {
	if seen == 0 {
		const lineOverhead = 64 // bytes of the request line that the method and version may take
		line := bytes.IndexByte(b[:min(len(b), limits.Target+lineOverhead)], '\n')
		if line < 0 && len(b) > limits.Target+lineOverhead {
			return ErrTargetTooLong
		}

		if line >= 0 {
			var r Request
			r.Limits = limits
			if err := r.parseRequestLine(b[:max(line-1, 0)]); err != nil {
				return err
			}
		}
	}

	if len(b) > limits.Size {
		return ErrHeaderTooLarge
	}

	return nil
}
