package acme

import (
	"cmp"
	"crypto/x509"
	"errors"
	"fmt"
	"strings"
	"time"

	"golang.org/x/crypto/acme"
)

// RateLimitError means that the server asked the client to slow down.
type RateLimitError struct {
	Reason string
	Wait   time.Duration // 0 if the server did not say how long
	// Unavailable is true if Wait is for the whole server (503) and not for one rate limit (429).
	Unavailable bool
}

// ServerUnavailable lets callers read Unavailable without importing this package.
func (l *RateLimitError) ServerUnavailable() bool { return l.Unavailable }

func (l *RateLimitError) Error() string { return l.Reason }

// explainError converts an error of the ACME library into the server's own explanation, without
// protocol details.
func explainError(err error) error {
	if err == nil {
		return nil
	}
	if _, ok := errors.AsType[x509.UnknownAuthorityError](err); ok {
		return fmt.Errorf("%w: pass the server's CA certificate with --ca", err)
	}
	if authErr, ok := errors.AsType[*acme.AuthorizationError](err); ok {
		var reasons []string
		for _, e := range authErr.Errors {
			reasons = append(reasons, problemDetail(e))
		}
		if len(reasons) > 0 {
			return errors.New(strings.Join(reasons, "; "))
		}
		return errors.New("the server failed to validate " + authErr.Identifier + " and gave no reason")
	}
	if orderErr, ok := errors.AsType[*acme.OrderError](err); ok && orderErr.Problem != nil {
		return errors.New(problemDetail(orderErr.Problem))
	}

	var problem *acme.Error
	if !errors.As(err, &problem) {
		return err
	}
	if wait, limited := acme.RateLimit(err); limited {
		return &RateLimitError{Reason: problemDetail(problem), Wait: min(max(wait, 0), maxRetryAfter)}
	}

	return errors.New(problemDetail(problem))
}

// problemDetail returns the human-readable part of a problem document.
func problemDetail(err error) string {
	var e *acme.Error
	if !errors.As(err, &e) {
		return err.Error()
	}
	out := e.Detail
	for _, s := range e.Subproblems {
		out += "; " + s.Detail
	}
	return cmp.Or(out, strings.TrimPrefix(e.ProblemType, "urn:ietf:params:acme:error:"))
}
