package proxy

import (
	"bytes"
	"unsafe"
)

// request is a parsed head of a request; its bytes stay in the client's buffer.
type request struct {
	header
	method string
	target []byte // origin-form, as it came
	path   string // decoded
	host   []byte
	expect bool
	id     []byte // X-Request-Id: the client's, where it is kept, or made from the first try on
	idBuf  [requestIDLen]byte
	// maxForwards is how many may pass the request on, where its method counts them; -1 is any.
	maxForwards int64
	stripLen    int // bytes of target that the row does not get
}

// unsafeString is b as a string for as long as b is not written.
func unsafeString(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }

// parse reads a whole head. secure says whether it came over TLS.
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

// parseRequestLine reads METHOD SP target SP HTTP/1.x.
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
	if len(target) == 0 || !allInClass(target, isTarget) {
		return errTarget
	}
	r.method, r.target = unsafeString(line[:i]), target
	if r.method == "CONNECT" {
		return errConnect
	}
	return nil
}

// validate is what the target and the fields must be together.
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
	if hosts > 1 || len(r.host) == 0 && r.minor == 1 || !validHost(r.host) {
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

// parseAbsoluteForm turns a target with scheme and host into one without; they must agree with
// the connection and with Host. An asterisk is left to OPTIONS.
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
		return errTarget // needs a byte more than it has; nobody sends it
	default:
		r.target = t[i:]
	}
	return nil
}

// validHost says whether b may stand in Host: a name or an address, and a port.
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

// validRequestID says whether a request ID is kept: others might be written to a log.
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

// usesMaxForwards says whether Max-Forwards counts for the request (RFC 9110, 7.6.2).
func (r *request) usesMaxForwards() bool { return r.method == "OPTIONS" || r.method == "TRACE" }

// checkMaxForwards is the answer to a request that may go no further, or nil.
func checkMaxForwards(method string, forwards int64) error {
	switch {
	case forwards != 0:
		return nil
	case method == "TRACE":
		return errTrace
	}
	return errFinalRecipient
}

// enableKeepAlive says whether the client's connection goes on after the answer.
func (r *request) keepAlive() bool {
	if r.minor == 0 {
		return r.connKeepAlive && !r.connClose
	}
	return !r.connClose
}

// hasNoBody says that no body follows the head.
func (r *request) hasNoBody() bool { return !r.chunked && r.length <= 0 }

// wantsUpgrade says whether the request asks for a switch of protocols that is passed on.
func (r *request) wantsUpgrade() bool {
	return r.connUpgrade && r.minor == 1 && r.hasNoBody() && upgradeAllowed(r.method, unsafeString(r.protocol))
}
