package proxy

import "bytes"

// response is a parsed response header. Its slices point into the upstream read buffer.
type response struct {
	header
	code   int
	reason []byte
}

// parse parses a complete response header. Any defect makes the response unusable.
func (a *response) parse(b []byte) error {
	a.reset()
	*a = response{header: a.header}
	end := bytes.IndexByte(b, '\n')
	line, rest := b[:end-1], b[end+1:]
	if len(line) < 12 || unsafeString(line[:7]) != "HTTP/1." || line[7] != '0' && line[7] != '1' || line[8] != ' ' || len(line) > 12 && line[12] != ' ' {
		return errBadResponse
	}
	a.minor = line[7] - '0'
	code, ok := parseDecimal(line[9:12])
	if !ok || code < 100 || !validFieldValue(line) {
		return errBadResponse
	}
	a.code = int(code)
	if len(line) > 13 {
		a.reason = line[13:]
	}
	if a.parseFields(rest) != nil || a.finishParse() != nil {
		return errBadResponse
	}
	if (a.code < 200 || a.code == 204) && (a.chunked || a.length > 0) {
		return errBadResponse // RFC 9110, 8.6 and RFC 9112, 6.1
	}
	return nil
}

// hasNoBody reports whether the response to the given method has no body (RFC 9112, 6.3).
func (a *response) hasNoBody(method string) bool {
	return method == "HEAD" || a.code < 200 || a.code == 204 || a.code == 304 || a.length == 0
}

// reusable reports whether the upstream connection can carry another request.
func (a *response) reusable() bool {
	if a.minor == 0 {
		return a.connKeepAlive && !a.connClose
	}
	return !a.connClose
}
