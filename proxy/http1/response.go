package http1

import (
	"bytes"
	"fmt"
	"strconv"
)

// Response is a parsed response header. Its slices point into the upstream read buffer.
type Response struct {
	Header
	Code   int
	Reason []byte
}

var responseLimits = Limits{Size: MaxHeaderBytes, Fields: MaxResponseFields}

// Parse parses a complete response header, and repairs it if necessary.
func (re *Response) Parse(b []byte) error {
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

	re.ConnClose = true
	return nil
}

func (re *Response) parseStrictly(b []byte) error {
	re.Limits = &responseLimits
	re.reset()
	*re = Response{Header: re.Header}

	end := bytes.IndexByte(b, '\n')
	if end < 1 || b[end-1] != '\r' {
		return ErrResponseStatus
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
	if StatusForbidsBody(re.Code) && (re.Chunked || re.Length > 0) {
		re.ConnClose = true
	}
	return nil
}

func (re *Response) parseStatusLine(line []byte) error {
	if len(line) < 12 || !isHTTP1Version(unsafeString(line[:8])) {
		return ErrResponseStatus
	}
	if line[8] != ' ' || (len(line) > 12 && line[12] != ' ') { // the spaces around the status code
		return ErrResponseStatus
	}

	re.Minor = line[7] - '0'
	code, ok := parseDecimal(line[9:12])
	if !ok || code < 100 || !validFieldValue(line) {
		return ErrResponseStatus
	}

	re.Code = int(code)
	if len(line) > 13 {
		re.Reason = line[13:]
	}
	return nil
}

// asResponseError translates an error of the header parser, which speaks of requests.
func asResponseError(err error) error {
	switch err {
	case ErrTooManyFields:
		return ErrResponseTooLarge
	case ErrBothLengths:
		return ErrResponseTwoEnds
	case ErrConnectionHeader, ErrTooManyOptions:
		return ErrResponseConnField
	}
	return ErrResponseFraming
}

// HasNoBody reports whether the response to the given method has no body (RFC 9112, 6.3).
func (re *Response) HasNoBody(method string) bool {
	return method == "HEAD" || StatusForbidsBody(re.Code) || re.Length == 0
}

// BodyLength returns the length of the body that follows the header, or a negative number if it is unknown.
func (re *Response) BodyLength(method string) int64 {
	if re.HasNoBody(method) {
		return 0
	}
	return re.Length
}

func isHTTP1Version(s string) bool { return s == "HTTP/1.1" || s == "HTTP/1.0" }

// StatusForbidsBody reports whether a response with that status code never has a body.
func StatusForbidsBody(code int) bool { return code < 200 || code == 204 || code == 304 }

// EndsAtEOF reports whether a body lasts until the upstream closes the connection.
func (re *Response) EndsAtEOF() bool { return !re.Chunked && re.Length < 0 }

// Reusable reports whether the upstream connection can carry another request.
func (re *Response) Reusable() bool {
	if re.Minor == 0 {
		return re.connKeepAlive && !re.ConnClose
	}
	return !re.ConnClose
}

// Browsers and other proxies accept many malformed responses, so applications send them unnoticed. The proxy
// accepts one if its end is unambiguous. That is safe, because the client gets a rewritten header and framing,
// and the connection to the row carries no further request.

// ScanResponseHeader is like scanHeader, but a line may also end in a bare LF.
func ScanResponseHeader(b []byte, from int) (end, next int) {
	for {
		i := bytes.IndexByte(b[from:], '\n')
		if i < 0 {
			return 0, from
		}
		if i == 0 || (i == 1 && b[from] == '\r') { // an empty line
			return from + i + 1, 0
		}
		from += i + 1
	}
}

// CheckResponseStart rejects another protocol by its first bytes, because it may never send an empty line.
func CheckResponseStart(b []byte) error {
	const prefix = "HTTP/"
	if n := min(len(b), len(prefix)); string(b[:n]) == prefix[:n] {
		return nil
	}
	if b[0] == 0 { // the length of a short frame, such as SETTINGS
		return ErrResponseHTTP2
	}
	return ErrResponseNotHTTP
}

// repairResponseHeader rewrites a complete header as RFC 9112 asks of a proxy, and leaves out the lines that are
// no fields. It does not repair a field that frames a body, because its meaning would be a guess.
func repairResponseHeader(header []byte) ([]byte, error) {
	statusLine, fields, _ := bytes.Cut(header, []byte("\n"))
	out, code := repairStatusLine(WithoutLineEnding(statusLine))

	for _, field := range splitFoldedFields(fields) {
		if StatusForbidsBody(code) && mentionsFraming(field) {
			continue
		}

		name, value, hasColon := bytes.Cut(field, []byte(":"))
		name = TrimOWS(name)
		repaired := append(bytes.Clone(name), ':')
		repaired = append(repaired, ReplaceControls(value)...)

		if !bytes.Equal(repaired, field) && mentionsFraming(field) {
			return nil, ErrResponseFraming
		}
		if hasColon && len(name) > 0 && allInClass(name, isToken) {
			out = append(out, repaired...)
			out = append(out, "\r\n"...)
		}
	}

	return append(out, "\r\n"...), nil
}

// repairStatusLine returns the line with single spaces around its status code, and with its line ending.
func repairStatusLine(line []byte) (repaired []byte, code int) {
	version, rest, _ := bytes.Cut(line, []byte(" "))
	rest = TrimOWS(rest)
	reason := bytes.TrimLeft(rest, "0123456789")
	digits := rest[:len(rest)-len(reason)]

	code, _ = strconv.Atoi(string(digits)) // the parser rejects what is no status code
	return fmt.Appendf(nil, "%s %s %s\r\n", version, digits, ReplaceControls(TrimOWS(reason))), code
}

// splitFoldedFields returns each field with its continuation lines, and without its last line ending.
func splitFoldedFields(b []byte) (fields [][]byte) {
	start := 0
	end := 0
	for line := range bytes.Lines(b) {
		end += len(line)
		if end < len(b) && (b[end] == ' ' || b[end] == '\t') {
			continue
		}

		fields = append(fields, WithoutLineEnding(b[start:end]))
		start = end
	}
	return fields
}

// WithoutLineEnding removes a final LF or CRLF.
func WithoutLineEnding(line []byte) []byte {
	return bytes.TrimSuffix(bytes.TrimSuffix(line, []byte("\n")), []byte("\r"))
}

// ReplaceControls returns a copy of b with a space for each control byte (RFC 9110, 5.5).
func ReplaceControls(b []byte) []byte {
	out := bytes.Clone(b)
	for i, c := range out {
		if isForbiddenControl(c) {
			out[i] = ' '
		}
	}
	return out
}

// mentionsFraming reports whether a malformed field may have been meant as Content-Length or Transfer-Encoding.
func mentionsFraming(field []byte) bool {
	lines := bytes.FieldsFunc(field, func(r rune) bool { return r == '\r' || r == '\n' })
	for _, line := range lines {
		name, _, _ := bytes.Cut(ReplaceControls(line), []byte(":"))
		if name = TrimOWS(name); EqualFold(name, "content-length") || EqualFold(name, "transfer-encoding") {
			return true
		}
	}
	return false
}
