package proxy

import (
	"context"
	"encoding/json"
	"errors"
	"net"
	"net/http"
	"strings"
)

// localResponse is an answer that the proxy gives itself.
type localResponse struct {
	status  int
	message string
	limit   limitKind // that the request met
	// text is the body in place of the message, location where the client is sent.
	text, location string
	customPage     []byte // page of the service
}

func (r *localResponse) Error() string { return r.message }

var (
	errNoUpstream        = &localResponse{status: http.StatusServiceUnavailable, message: "no container is in rotation; try again in a moment", limit: limitHold}
	errBusy              = &localResponse{status: http.StatusServiceUnavailable, message: "all containers are busy; try again in a moment", limit: limitInFlight}
	errQueueFull         = &localResponse{status: http.StatusServiceUnavailable, message: "all containers are busy, and as many requests wait as may; try again in a moment", limit: limitQueue}
	errNodeResources     = &localResponse{status: http.StatusServiceUnavailable, message: "this node has no room for another connection to a container; try again in a moment"}
	errTooManyConns      = &localResponse{status: http.StatusServiceUnavailable, message: "this node has as many connections as it may; try again in a moment"}
	errNoService         = &localResponse{status: http.StatusNotFound, message: "no service has a route for this path"}
	errNoHost            = &localResponse{status: http.StatusNotFound, message: "no service answers to this host name; whoever runs the cluster can add it to the hosts of one"}
	errInternalPath      = &localResponse{status: http.StatusForbidden, message: "this path is internal to the service and closed on the public port"}
	errConnectionHeader  = &localResponse{status: http.StatusBadRequest, message: "the Connection header names a header that may not be dropped"}
	errUnreachable       = &localResponse{status: http.StatusBadGateway, message: "no container could be reached"}
	errUpstreamClosed    = &localResponse{status: http.StatusBadGateway, message: "the container ended the connection before it answered; the request may have been carried out"}
	errBadResponse       = &localResponse{status: http.StatusBadGateway, message: "the container's answer is not valid HTTP"}
	errResponseTimeout   = &localResponse{status: http.StatusGatewayTimeout, message: "the container took too long to answer", limit: limitResponseTime}
	errHeaderTimeout     = &localResponse{status: http.StatusRequestTimeout, message: "the request's header did not come in time", limit: limitHeaderTime}
	errBodyTimeout       = &localResponse{status: http.StatusRequestTimeout, message: "the request's body did not come in time", limit: limitBodyTime}
	errHeaderTooLarge    = &localResponse{status: http.StatusRequestHeaderFieldsTooLarge, message: "the request's header is too large", limit: limitHeaderSize}
	errTooManyFields     = &localResponse{status: http.StatusRequestHeaderFieldsTooLarge, message: "the request's header has too many fields", limit: limitFields}
	errTooManyOptions    = &localResponse{status: http.StatusBadRequest, message: "the Connection header names more than it may"}
	errTargetTooLong     = &localResponse{status: http.StatusRequestURITooLong, message: "the request's target is too long", limit: limitTarget}
	errVersion           = &localResponse{status: http.StatusHTTPVersionNotSupported, message: "this port speaks HTTP/1.1 and HTTP/1.0"}
	errHTTP2Required     = &localResponse{status: http.StatusHTTPVersionNotSupported, message: "this service speaks HTTP/2 only, as gRPC does; ask it over https, or by HTTP/2 from the first byte on"}
	errStreamReset       = &localResponse{status: http.StatusBadGateway, message: "the container gave the request up"}
	errGRPCDeadline      = &localResponse{status: http.StatusGatewayTimeout, message: "the container gave the request up, for its time was over"}
	errResponseTruncated = &localResponse{status: http.StatusBadGateway, message: "the container ended the connection within its answer"}
	errFinalRecipient    = &localResponse{status: http.StatusOK}
	errAlive             = &localResponse{status: http.StatusOK}
	errNodeUnavailable   = &localResponse{status: http.StatusServiceUnavailable, message: "this node is in no cluster, or about to go; ask another"}
	errTrace             = &localResponse{status: http.StatusNotImplemented, message: "this node does not answer TRACE"}
	errConnect           = &localResponse{status: http.StatusNotImplemented, message: "CONNECT is not for a gateway"}
	errExpect            = &localResponse{status: http.StatusExpectationFailed, message: "only 100-continue may be expected"}
	errRequestLine       = &localResponse{status: http.StatusBadRequest, message: "the request line is malformed"}
	errTarget            = &localResponse{status: http.StatusBadRequest, message: "the request's target is malformed"}
	errField             = &localResponse{status: http.StatusBadRequest, message: "a header field is malformed"}
	errLineEnding        = &localResponse{status: http.StatusBadRequest, message: "a line of the header does not end with CR LF"}
	errHost              = &localResponse{status: http.StatusBadRequest, message: "exactly one valid Host is needed, and it must agree with the target"}
	errContentLength     = &localResponse{status: http.StatusBadRequest, message: "Content-Length is malformed or contradicts itself"}
	errBothLengths       = &localResponse{status: http.StatusBadRequest, message: "Content-Length and Transfer-Encoding exclude each other"}
	errTransferEncoding  = &localResponse{status: http.StatusBadRequest, message: "Transfer-Encoding may only be a single chunked, in HTTP/1.1"}
	errChunk             = &localResponse{status: http.StatusBadRequest, message: "the chunked body is malformed"}
	errBodyTruncated     = &localResponse{status: http.StatusBadRequest, message: "the body ended before its length"}
)

// errClientGone says that the client has hung up: there is nobody to answer.
var errClientGone = errors.New("the client has gone")

// errClientClosedRequest is how such a request is counted: by the code that nginx gave to them, for no row
// is to blame, and a 502 would say that one is.
var errClientClosedRequest = &localResponse{status: 499, message: errClientGone.Error()}

// requestBodyError is a refusal for a body that net/http could not read to its end.
func requestBodyError(err error) error {
	var tooLarge *http.MaxBytesError
	var r *localResponse
	switch {
	case errors.As(err, &tooLarge):
		return bodyTooLarge(tooLarge.Limit)
	case errors.As(err, &r):
		return r
	}
	return errChunk
}

// responseFor is the one place where an error becomes an answer; what is not meant for
// clients stays here.
func responseFor(err error) *localResponse {
	var r *localResponse
	var tooLarge *http.MaxBytesError
	var timeout net.Error
	switch {
	case errors.As(err, &r):
		return r
	case errors.As(err, &tooLarge):
		return bodyTooLarge(tooLarge.Limit)
	case errors.Is(err, errClientGone):
		return errClientClosedRequest
	case errors.Is(err, context.DeadlineExceeded), errors.As(err, &timeout) && timeout.Timeout():
		return errResponseTimeout
	}
	return errUnreachable
}

// body is what the client of a refused request reads.
func (r *localResponse) body() []byte {
	if r.text != "" {
		return []byte(r.text)
	}
	if r.message == "" {
		return nil
	}
	b, err := json.Marshal(map[string]any{"error": map[string]any{"code": r.status, "message": r.message}})
	if err != nil {
		panic(err) // a string and a number always marshal
	}
	return append(b, '\n')
}

// contentType is the type of the body; empty where there is none.
func (r *localResponse) contentType() string {
	switch {
	case r.text != "":
		return "text/plain"
	case r.message != "":
		return "application/json"
	}
	return ""
}

// retryAfter says whether the client should come again in a second.
func (r *localResponse) retryAfter() bool { return r.status == http.StatusServiceUnavailable }

// writeError answers err over net/http.
func (x *httpExchange) writeError(w http.ResponseWriter, err error) {
	r := responseFor(err)
	x.proxy.metrics.countLimit(r.limit)
	if isGRPCRequest(x.in) {
		x.out.writeGRPCError(r)
		return
	}
	h := w.Header()
	fields, body := r.withServicePage(x.state.service).content(acceptsHTML(x.in.Method, []byte(x.in.Header.Get("Accept"))))
	for line := range strings.Lines(fields) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), ": ")
		h.Set(name, value)
	}
	if r.location != "" {
		h.Set("Location", r.location)
	}
	if x.hasUnreadBody() {
		h.Set("Connection", "close")
	}
	if r.retryAfter() {
		h.Set("Retry-After", "1")
	}
	w.WriteHeader(r.status)
	w.Write(body) // the client is gone where this fails
}
