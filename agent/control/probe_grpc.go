package control

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/encoding/protowire"
)

// grpcHeaderLen stands before each message of gRPC: whether it is compressed, and its length.
const grpcHeaderLen = 5

// grpcHealthPath is the question of https://github.com/grpc/grpc/blob/master/doc/health-checking.md.
// Its package in Go would link all of gRPC, a tenth of orchd, for one number.
const grpcHealthPath = "/grpc.health.v1.Health/Check"

// servingStatus is what its answers say, by their numbers.
var servingStatus = []string{"UNKNOWN", "SERVING", "NOT_SERVING", "SERVICE_UNKNOWN"}

// probeGRPC asks the health service of gRPC for the server as a whole. A server that answers and
// has no such service, or speaks another protocol over HTTP/2, is healthy.
func (p *prober) probeGRPC(ctx context.Context, addr string) error {
	emptyMessage := bytes.NewReader(make([]byte, grpcHeaderLen)) // the whole server is an empty message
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
			return &Unhealthy{Reason: fmt.Sprintf("the question for its health is answered %d", resp.StatusCode), responded: true}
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
		return &Unhealthy{Reason: fmt.Sprintf("its answer ends with the status %q, which is none of gRPC", rawStatus), responded: true}
	case code == codes.Unimplemented, code == codes.NotFound:
		return nil
	case code != codes.OK:
		why := cmp.Or(resp.Trailer.Get("Grpc-Message"), resp.Header.Get("Grpc-Message"))
		return &Unhealthy{Reason: strings.TrimSuffix(fmt.Sprintf("its health service answers %s: %s", code, why), ": "), responded: true}
	}
	status, ok := parseServingStatus(body)
	if !ok {
		return &Unhealthy{Reason: "its health service answers what is no message", responded: true}
	}
	if status != "SERVING" {
		return &Unhealthy{Reason: "its health service says " + status, responded: true}
	}
	return nil
}

// parseServingStatus an answer is its field 1; a message without it has the first of all.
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
