package proxy

import "bytes"

// response is a parsed response header. Its slices point into the upstream read buffer.
type response struct {
	header
	code       int
	reason     []byte
	compressed bool // the proxy compresses the body, so length does not apply to the client
}

var responseLimits = headerLimits{size: maxHeaderBytes, fields: maxResponseFields}

// parse parses a complete response header, and repairs it if necessary.
func (re *response) parse(b []byte) error {
	err := re.parseStrictly(b)
	if err == nil {
		return nil
	}

	repaired, err := repairResponseHeader(b)
	if err != nil {
		return err
	}
	if err := re.parseStrictly(repaired); err != nil {
		return err
	}

	re.connClose = true
	return nil
}

func (re *response) parseStrictly(b []byte) error {
	re.limits = &responseLimits
	re.reset()
	*re = response{header: re.header}

	end := bytes.IndexByte(b, '\n')
	if end < 1 || b[end-1] != '\r' {
		return errResponseStatus
	}
	if err := re.parseStatusLine(b[:end-1]); err != nil {
		return err
	}

	if err := re.parseFields(b[end+1:]); err != nil {
		return asResponseError(err)
	}
	if err := re.finishParse(); err != nil {
		return asResponseError(err)
	}

	// Some servers send the body that such a response announces, and it may come late.
	if statusForbidsBody(re.code) && (re.chunked || re.length > 0) {
		re.connClose = true
	}
	return nil
}

func (re *response) parseStatusLine(line []byte) error {
	if len(line) < 12 || !isHTTP1Version(unsafeString(line[:8])) {
		return errResponseStatus
	}
	if line[8] != ' ' || (len(line) > 12 && line[12] != ' ') { // the spaces around the status code
		return errResponseStatus
	}

	re.minor = line[7] - '0'
	code, ok := parseDecimal(line[9:12])
	if !ok || code < 100 || !validFieldValue(line) {
		return errResponseStatus
	}

	re.code = int(code)
	if len(line) > 13 {
		re.reason = line[13:]
	}
	return nil
}

// asResponseError translates an error of the header parser, which speaks of requests.
func asResponseError(err error) error {
	switch err {
	case errTooManyFields:
		return errResponseTooLarge
	case errBothLengths:
		return errResponseTwoEnds
	case errConnectionHeader, errTooManyOptions:
		return errResponseConnField
	}
	return errResponseFraming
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
