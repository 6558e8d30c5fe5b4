package http1

import "net/http"

// Error says why a message is rejected. Each is one of the variables below.
type Error struct {
	Status  int // for the client; 502 if the message is a response
	Message string
}

func (e *Error) Error() string { return e.Message }

// The errors of requests.
var (
	ErrRequestLine      = badRequest("the request line is malformed")
	ErrTarget           = badRequest("the request target is malformed")
	ErrLineEnding       = badRequest("a header line does not end with CRLF")
	ErrField            = badRequest("a header field is malformed")
	ErrHost             = badRequest("expected exactly one valid Host header that matches the request target")
	ErrConnectionHeader = badRequest("the Connection header lists a header that must not be dropped")
	ErrTooManyOptions   = badRequest("the Connection header lists too many options")
	ErrContentLength    = badRequest("Content-Length is malformed or has conflicting values")
	ErrTransferEncoding = badRequest("unsupported Transfer-Encoding: expected a single chunked, and only in HTTP/1.1")
	ErrBothLengths      = badRequest("a request cannot have both Content-Length and Transfer-Encoding")
	ErrChunk            = badRequest("the chunked body is malformed")

	ErrVersion = &Error{
		http.StatusHTTPVersionNotSupported, "unsupported HTTP version: expected HTTP/1.1 or HTTP/1.0",
	}
	ErrTargetTooLong  = &Error{http.StatusRequestURITooLong, "the request target is too long"}
	ErrConnect        = &Error{http.StatusNotImplemented, "CONNECT is not supported"}
	ErrHeaderTooLarge = &Error{http.StatusRequestHeaderFieldsTooLarge, "the request header is too large"}
	ErrTooManyFields  = &Error{http.StatusRequestHeaderFieldsTooLarge, "the request header has too many fields"}
	ErrExpect         = &Error{http.StatusExpectationFailed, "unsupported Expect header: expected 100-continue"}
)

// The errors of responses.
var (
	ErrResponseNotHTTP   = badGateway("the response is not HTTP")
	ErrResponseHTTP2     = badGateway("the container responded in HTTP/2, as for gRPC")
	ErrResponseStatus    = badGateway("the response's status line is not that of HTTP/1.0 or HTTP/1.1")
	ErrResponseTooLarge  = badGateway("the response header has more than 64 KiB or 1,024 fields")
	ErrResponseFraming   = badGateway("the response's Content-Length, Transfer-Encoding or Trailer is invalid or repeated")
	ErrResponseTwoEnds   = badGateway("the response has both Content-Length and Transfer-Encoding")
	ErrResponseConnField = badGateway("the response's Connection lists an essential header, or over 64 options")
)

func badRequest(message string) *Error { return &Error{http.StatusBadRequest, message} }

func badGateway(message string) *Error { return &Error{http.StatusBadGateway, message} }
