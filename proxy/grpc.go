package proxy

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"

	"golang.org/x/net/http2"
	"google.golang.org/grpc/codes"
)

// isGRPCRequest reports whether the client expects errors in gRPC form.
func isGRPCRequest(r *http.Request) bool { return r.ProtoMajor > 1 && isGRPC(r.Header) }

func isGRPC(h http.Header) bool {
	rest, ok := strings.CutPrefix(h.Get("Content-Type"), "application/grpc")
	return ok && (rest == "" || rest[0] == '+' || rest[0] == ';')
}

// usesHTTP2 reports whether the service's rows use HTTP/2. Their gRPC calls are message streams
// rather than uploads, so body size and rate limits do not apply.
func (s *service) usesHTTP2() bool { return len(s.rows) > 0 && s.rows[0].HTTP2 }

// streamResetError maps an HTTP/2 stream reset by a row to a response, and returns nil for other
// errors. A reset does not count against the row: gRPC servers send one when a call's deadline
// expires.
func streamResetError(r *http.Request, err error) error {
	var reset http2.StreamError
	switch {
	case !errors.As(err, &reset), reset.Code == http2.ErrCodeRefusedStream:
		return nil
	case reset.Code == http2.ErrCodeCancel && r.Header.Get("Grpc-Timeout") != "":
		return errGRPCDeadline
	}
	return errStreamReset
}

// grpcBody wraps a gRPC response body. If the row fails to complete it, the client gets the error
// in gRPC trailers after the data received so far.
type grpcBody struct {
	io.ReadCloser
	req  *http.Request
	resp *http.Response
}

func (b *grpcBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if err == nil || err == io.EOF || b.req.Context().Err() != nil {
		return n, err
	}
	r := errResponseTruncated
	if resetErr := streamResetError(b.req, err); resetErr != nil {
		r = responseFor(resetErr)
	}
	b.resp.Trailer = http.Header{"Grpc-Status": {fmt.Sprint(uint32(r.grpcCode()))}, "Grpc-Message": {r.message}}
	return n, io.EOF
}

// grpcCode returns the gRPC status code that corresponds to the response.
func (r *localResponse) grpcCode() codes.Code {
	if r == errStreamReset {
		return codes.Internal
	}

	switch r.status {
	case http.StatusPermanentRedirect:
		return codes.FailedPrecondition
	case http.StatusBadGateway, http.StatusServiceUnavailable:
		return codes.Unavailable
	case http.StatusGatewayTimeout, http.StatusRequestTimeout:
		return codes.DeadlineExceeded
	case http.StatusNotFound:
		return codes.Unimplemented
	case http.StatusForbidden:
		return codes.PermissionDenied
	case http.StatusUnauthorized:
		return codes.Unauthenticated
	case http.StatusTooManyRequests, http.StatusRequestEntityTooLarge, http.StatusRequestHeaderFieldsTooLarge:
		return codes.ResourceExhausted
	}

	return codes.Internal
}

// writeGRPCError writes a trailers-only gRPC response, whose HTTP status is always 200.
func (rr *responseRecorder) writeGRPCError(r *localResponse) {
	message := r.message
	if r.location != "" { // gRPC clients do not follow redirects
		message = "redirected to " + r.location
	}
	h := rr.Header()
	h.Set("Content-Type", "application/grpc")
	h.Set("Grpc-Status", fmt.Sprint(uint32(r.grpcCode())))
	h.Set("Grpc-Message", strings.ReplaceAll(message, "%", "%25"))
	rr.WriteHeader(http.StatusOK)
	rr.status = r.status // for metrics and the access log
}
