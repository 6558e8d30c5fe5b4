package probe

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"syscall"
	"time"

	"orch/agent/control/health"
	"orch/fsm"
	"orch/fsm/appspec"
)

// Unhealthy is a failed health check. Reason is short enough for a table column.
type Unhealthy struct {
	Reason string
	Code   fsm.CauseCode
	// Silent is true if the check timed out, so the container may only be busy.
	Silent bool
	// Refused is true if the connection was refused, or closed without a response.
	Refused bool
	// Responded is true if the container itself reported that it is unhealthy.
	Responded bool
	// DefaultPathMissing is true if the spec sets no health path and the default one returned 404.
	DefaultPathMissing bool
	// QuotesResponse is true if Reason has text from the container, which must be redacted.
	QuotesResponse bool

	// status is that of the response to an HTTP check by this node, or 0.
	status int
	// dialFailed is true if no connection was made, so the network may be at fault.
	dialFailed bool
}

func (u *Unhealthy) Error() string { return u.Reason }

// ResultOf converts the error of a check. Any error but an *Unhealthy means that the check did not run.
func ResultOf(err error) health.Result {
	if err == nil {
		return health.Result{Outcome: health.Succeeded}
	}
	u, failed := errors.AsType[*Unhealthy](err)
	if !failed {
		return health.Result{Outcome: health.NotRun, Reason: err.Error()}
	}

	result := health.Result{Outcome: health.NoConnection, Code: u.Code, Reason: u.Reason,
		DialFailed: u.dialFailed, LacksDefaultPath: u.DefaultPathMissing}
	if u.Silent {
		result.Outcome = health.TimedOut
	} else if u.Responded {
		result.Outcome = health.BadResponse
	}
	return result
}

// DialError wraps an error that occurred before a connection was made.
type DialError struct{ Err error }

func (e *DialError) Error() string { return e.Err.Error() }

func (e *DialError) Unwrap() error { return e.Err }

// AsUnhealthy turns the error of a connection into an *Unhealthy.
func AsUnhealthy(err error, timeout time.Duration) error {
	var unhealthy *Unhealthy
	var dial *DialError
	switch {
	case err == nil, errors.As(err, &unhealthy):
		return err
	case errors.As(err, &dial):
		timeout = min(timeout, dialTimeout)
	}

	silent := isTimeout(err)
	return &Unhealthy{Reason: shortReason(err, timeout), Silent: silent, Refused: !silent, dialFailed: dial != nil}
}

// StatusFailure describes a bad status of the HTTP check of a spec. location is the response's header.
func StatusFailure(s appspec.Spec, addr string, status int, location string) *Unhealthy {
	failure := &Unhealthy{
		Reason: fmt.Sprintf("GET %s returned %d", WithoutQuery(s.Health.Path), status),
		Code:   health.CauseOfStatus(status, s.Health.Path, location),
		status: status, Responded: true,
		DefaultPathMissing: status == http.StatusNotFound && s.UsesDefaultHealthCheck(),
	}

	switch {
	case failure.Code != fsm.CauseHostRejected:
		return failure
	case s.Health.Host == "":
		failure.Reason += " for Host " + addr
	default: // every role may read a reason, but not a spec
		failure.Reason += " for the Host in health.host"
	}
	return failure
}

// WithoutQuery returns the path of a check for a reason, which every role may read. A query may hold a token.
func WithoutQuery(path string) string {
	path, _, _ = strings.Cut(path, "?")
	return path
}

// isTimeout reports whether err is a timeout.
func isTimeout(err error) bool {
	var ne net.Error
	return errors.Is(err, context.DeadlineExceeded) || (errors.As(err, &ne) && ne.Timeout())
}

func shortReason(err error, timeout time.Duration) string {
	switch {
	case isTimeout(err):
		return "timeout " + timeout.String()
	case errors.Is(err, syscall.ECONNREFUSED):
		return "connection refused"
	case errors.Is(err, syscall.ECONNRESET), errors.Is(err, syscall.EPIPE):
		return "connection reset"
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return "connection closed without a response"
	}
	for next := errors.Unwrap(err); next != nil; next = errors.Unwrap(err) {
		err = next
	}
	// net/http quotes a word or line of a malformed response, which may be part of a secret.
	reason, _, _ := strings.Cut(err.Error(), `"`)
	return strings.TrimRight(reason, " :=")
}
