package proxy

import (
	"context"
	"errors"
	"net"
)

// This file has the reasons that an operator reads in 'orchctl requests'. Each names the rule or the setting.
// Clients get only the message of a localResponse, which reveals neither.

// limitReasons has the reasons of the responses that have a limit, and none of their own.
var limitReasons = [numLimits]string{
	limitConns:        "the node has too many connections (--max-connections)",
	limitInFlight:     "all containers stayed busy (max_in_flight and timeout, or --max-in-flight and --hold)",
	limitQueue:        "too many requests were waiting for a container (--max-queue)",
	limitHold:         "no container was available in time (--hold)",
	limitPlannedHold:  "the container did not start in time (--planned-hold)",
	limitStreams:      "the service has too many open streams (half of --max-connections)",
	limitHeaderSize:   "the request header is too large (--max-head)",
	limitFields:       "the request header has too many fields (--max-fields)",
	limitTarget:       "the path and query are too long (--max-target)",
	limitBody:         "the request body is too large (max_body)",
	limitHeaderTime:   "the client did not finish its request header in time (--head-timeout)",
	limitBodyTime:     "the client paused its upload for too long (--body-timeout)",
	limitResponseTime: "the container did not respond in time (timeout)",
	limitClientGone:   "the client closed its connection while it waited for a container (--hold)",
	limitAllow:        "the client's address is not listed (allow)",
	limitAuth:         "the password is missing or wrong (basic_auth)",
	limitHashing:      "too many passwords were being checked (basic_auth)",
	limitRate:         "the client sent too many requests (rate_limit)",
}

// operatorReason returns why the proxy has responded with an error, or "" if the response is none.
func (r *localResponse) operatorReason() string {
	switch {
	case r.status < 400:
		return ""
	case r.reason != "":
		return r.reason
	case r.limit != noLimit:
		return limitReasons[r.limit]
	}
	return r.message
}

// The responses of a row that the proxy rejects.
var (
	errResponseNotHTTP   = badResponse("the response is not HTTP; for TLS or another protocol, set protocol: tcp")
	errResponseHTTP2     = badResponse("the container responded in HTTP/2, as for gRPC; set protocol: http2")
	errResponseStatus    = badResponse("the response's status line is not that of HTTP/1.0 or HTTP/1.1")
	errResponseTooLarge  = badResponse("the response header has more than 64 KiB or 1,024 fields")
	errResponseFraming   = badResponse("the response's Content-Length or Transfer-Encoding is invalid or repeated")
	errResponseTwoEnds   = badResponse("the response has both Content-Length and Transfer-Encoding")
	errResponseConnField = badResponse("the response's Connection lists an essential header, or over 64 options")
	errResponseChunk     = badResponse("the response has a malformed chunk")
	errResponseUpgrade   = badResponse("the container switched to a protocol that the client had not asked for")
)

// badResponse returns errBadResponse with a reason.
func badResponse(reason string) *localResponse {
	return &localResponse{status: errBadResponse.status, message: errBadResponse.message, reason: reason}
}

// The reasons why a response ended early.
const (
	cutByShutdown  = "response cut: the node's orchd stopped or was replaced"
	cutByQuietTime = "response cut: the container sent nothing for too long (--quiet-timeout)"
	cutByBodyTime  = "response cut: the client read nothing for too long (--body-timeout)"
	cutByReadiness = "response cut: the container was no longer ready (ready, drain)"
	cutByDrain     = "response cut: the container was stopped before it had finished (drain)"
	cutByContainer = "response cut: the container closed the connection"
)

// noteCutResponse records why a response that has begun ended with err. A client that leaves is no reason.
func (rs *requestState) noteCutResponse(ctx context.Context, err error) {
	var local *localResponse
	switch {
	case errors.Is(context.Cause(ctx), errDraining):
		rs.reason = cutByShutdown
	case errors.Is(err, errClientStalled):
		rs.reason = cutByBodyTime
	case errors.Is(err, errClientGone), ctx.Err() != nil:
		rs.reason = ""
	case errors.Is(err, errResponseTimeout):
		rs.reason = cutByQuietTime
	case errors.As(err, &local):
		rs.reason = "response cut: " + local.operatorReason()
	case errors.Is(err, errUnready), errors.Is(err, net.ErrClosed): // see disconnectFrom
		rs.reason = cutByReadiness
	case rs.upstream != nil && rs.upstream.isDraining():
		rs.reason = cutByDrain
	default:
		rs.reason = cutByContainer
	}
}

// errClientStalled means that a client has stopped reading its response.
var errClientStalled = errors.New("the client does not read the response")
