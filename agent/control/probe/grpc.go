package probe

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/encoding/protowire"
)

// grpcHeaderLen is the size of the prefix of a gRPC message: a compression flag and the length.
const grpcHeaderLen = 5

// grpcHealthPath is the method from
// https://github.com/grpc/grpc/blob/master/doc/health-checking.md. Importing its Go package would
// link all of gRPC, a tenth of orchd's size, to read one number.
const grpcHealthPath = "/grpc.health.v1.Health/Check"

// servingStatus holds the names of the response's status values, by number.
var servingStatus = []string{"UNKNOWN", "SERVING", "NOT_SERVING", "SERVICE_UNKNOWN"}

// probeGRPC queries the gRPC health service for the server as a whole. A server that responds but
// lacks the service, or speaks another protocol over HTTP/2, is healthy.
func (p *Prober) probeGRPC(ctx context.Context, addr string) error {
	emptyMessage := bytes.NewReader(make([]byte, grpcHeaderLen)) // an empty message means the whole server
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+addr+grpcHealthPath, emptyMessage)
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/grpc")
	req.Header.Set("Te", "trailers")

	resp, err := p.http2.RoundTrip(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()

	if !strings.HasPrefix(resp.Header.Get("Content-Type"), "application/grpc") {
		if resp.StatusCode >= http.StatusInternalServerError {
			return &Unhealthy{Reason: fmt.Sprintf("gRPC health check returned HTTP status %d", resp.StatusCode),
				Responded: true}
		}
		return nil
	}

	body, err := io.ReadAll(io.LimitReader(resp.Body, maxHealthBody))
	if err != nil {
		return err
	}

	rawStatus := cmp.Or(resp.Trailer.Get("Grpc-Status"), resp.Header.Get("Grpc-Status"))
	code, err := strconv.ParseUint(rawStatus, 10, 32)
	switch code := codes.Code(code); {
	case err != nil:
		return &Unhealthy{Reason: fmt.Sprintf("gRPC health check returned invalid status %q", rawStatus),
			Responded: true, QuotesResponse: true}
	case code == codes.Unimplemented, code == codes.NotFound:
		return nil
	case code != codes.OK:
		reason := cmp.Or(resp.Trailer.Get("Grpc-Message"), resp.Header.Get("Grpc-Message"))
		if decoded, err := url.PathUnescape(reason); err == nil { // gRPC percent-encodes it
			reason = decoded
		}
		return &Unhealthy{Reason: strings.TrimSuffix(fmt.Sprintf("gRPC health check returned %s: %s", code, reason), ": "),
			Responded: true, QuotesResponse: true}
	}

	status, ok := parseServingStatus(body)
	if !ok {
		return &Unhealthy{Reason: "gRPC health check returned a malformed message", Responded: true}
	}
	if status != "SERVING" {
		return &Unhealthy{Reason: "gRPC health check returned " + status, Responded: true}
	}

	return nil
}

// parseServingStatus returns the name of the status in field 1 of a response. A missing field means
// status 0.
func parseServingStatus(body []byte) (_ string, ok bool) {
	if len(body) < grpcHeaderLen {
		return "", false
	}

	status := int32(0)
	for rest := body[grpcHeaderLen:]; len(rest) > 0; {
		field, kind, n := protowire.ConsumeTag(rest)
		if n < 0 {
			return "", false
		}

		rest = rest[n:]
		if n = protowire.ConsumeFieldValue(field, kind, rest); n < 0 {
			return "", false
		}

		if field == 1 && kind == protowire.VarintType {
			value, _ := protowire.ConsumeVarint(rest)
			status = int32(value)
		}
		rest = rest[n:]
	}

	if status < 0 || int(status) >= len(servingStatus) {
		return strconv.Itoa(int(status)), true
	}

	return servingStatus[status], true
}
