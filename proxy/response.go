package proxy

import "bytes"

// response is a parsed response header. Its slices point into the upstream read buffer.
type response struct {
	header
	code       int
	reason     []byte
	compressed bool // the proxy compresses the body, so length does not apply to the client
}

// parse parses a complete response header. Any defect makes the response unusable.
func (re *response) parse(b []byte) error {
	re.reset()
	*re = response{header: re.header}

	end := bytes.IndexByte(b, '\n')
	line, rest := b[:end-1], b[end+1:]
	if len(line) < 12 || !isHTTP1Version(unsafeString(line[:8])) {
		return errBadResponse
	}
	if line[8] != ' ' || (len(line) > 12 && line[12] != ' ') { // the spaces around the status code
		return errBadResponse
	}

	re.minor = line[7] - '0'
	code, ok := parseDecimal(line[9:12])
	if !ok || code < 100 || !validFieldValue(line) {
		return errBadResponse
	}

	re.code = int(code)
	if len(line) > 13 {
		re.reason = line[13:]
	}

	if re.parseFields(rest) != nil || re.finishParse() != nil {
		return errBadResponse
	}
	if (re.code < 200 || re.code == 204) && (re.chunked || re.length > 0) {
		return errBadResponse // RFC 9110, 8.6 and RFC 9112, 6.1
	}

	return nil
}

// hasNoBody reports whether the response to the given method has no body (RFC 9112, 6.3).
func (re *response) hasNoBody(method string) bool {
	return method == "HEAD" || statusForbidsBody(re.code) || re.length == 0
}

// bodyLength returns the length of the body that follows the header, or a negative number if it is unknown.
func (re *response) bodyLength(method string) int64 {
	if re.hasNoBody(method) {
		return 0
	}
	return re.length
}

func isHTTP1Version(s string) bool { return s == "HTTP/1.1" || s == "HTTP/1.0" }

func statusForbidsBody(code int) bool { return code < 200 || code == 204 || code == 304 }

// endsAtEOF reports whether a body lasts until the upstream closes the connection.
func (re *response) endsAtEOF() bool { return !re.chunked && re.length < 0 }

// reusable reports whether the upstream connection can carry another request.
func (re *response) reusable() bool {
	if re.minor == 0 {
		return re.connKeepAlive && !re.connClose
	}
	return !re.connClose
}
