package proxy

import (
	"fmt"
	"net/http"
	"strings"

	"google.golang.org/grpc/codes"

	"orch/proxy/http1"
)

// isGRPCType reports whether a Content-Type is that of gRPC itself, and not of gRPC-Web.
func isGRPCType(contentType string) bool {
	rest, ok := strings.CutPrefix(contentType, "application/grpc")
	return ok && (rest == "" || rest[0] == '+' || rest[0] == ';')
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

// appendGRPCStatus appends the fields in which a gRPC client expects the response.
func (r *localResponse) appendGRPCStatus(b []byte) []byte {
	message := r.message
	if r.location != "" { // gRPC clients do not follow redirects
		message = "redirected to " + r.location
	}
	escaped := http1.ReplaceControls([]byte(strings.ReplaceAll(message, "%", "%25")))
	return fmt.Appendf(b, "Grpc-Status: %d\r\nGrpc-Message: %s\r\n", r.grpcCode(), escaped)
}
