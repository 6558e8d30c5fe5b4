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

// isGRPCRequest says whether the client of a request reads a refusal as gRPC has it.
func isGRPCRequest(r *http.Request) bool { return r.ProtoMajor > 1 && isGRPC(r.Header) }

func isGRPC(h http.Header) bool {
	rest, ok := strings.CutPrefix(h.Get("Content-Type"), "application/grpc")
	return ok && (rest == "" || rest[0] == '+' || rest[0] == ';')
}

// usesHTTP2 says whether what clients send may take as long, and become as large, as they like: a
// stream of messages is no upload.
func (s *service) usesHTTP2() bool { return len(s.rows) > 0 && s.rows[0].HTTP2 }

// streamResetError is what an error of a row means that speaks HTTP/2 and has reset one stream, which says
// nothing against the row; nil is another error. Servers of gRPC do so when a call's time is over.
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

// grpcBody is an answer of gRPC. Where its row does not bring it to an end, the client is told so
// as gRPC has it: behind what has come.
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

// grpcCode is what a refusal is called there.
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
	case http.StatusRequestEntityTooLarge, http.StatusRequestHeaderFieldsTooLarge:
		return codes.ResourceExhausted
	}
	return codes.Internal
}

// writeGRPCError answers with a refusal: the status of HTTP is always 200, and the head says all.
func (w *responseRecorder) writeGRPCError(r *localResponse) {
	message := r.message
	if r.location != "" { // where no client of gRPC goes by itself
		message = "this is served at " + r.location
	}
	h := w.Header()
	h.Set("Content-Type", "application/grpc")
	h.Set("Grpc-Status", fmt.Sprint(uint32(r.grpcCode())))
	h.Set("Grpc-Message", strings.ReplaceAll(message, "%", "%25"))
	w.WriteHeader(http.StatusOK)
	w.status = r.status // by which it is counted
}
