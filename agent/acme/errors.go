package acme

import (
	"crypto/x509"
	"errors"
	"fmt"
	"strings"
	"time"

	"golang.org/x/crypto/acme"
)

// Limited is what a server says whom too many certificates are asked of.
type Limited struct {
	Reason string
	Wait   time.Duration // 0 where it does not say how long
	// Unavailable is true if Wait is for the whole server (503) and not for one rate limit (429).
	Unavailable bool
}

// ServerUnavailable lets callers read Unavailable without importing this package.
func (l *Limited) ServerUnavailable() bool { return l.Unavailable }

func (l *Limited) Error() string { return l.Reason }

// explainError turns an error of the library into what the server has said, without the words of its
// protocol.
func explainError(err error) error {
	if err == nil {
		return nil
	}
	var unknown x509.UnknownAuthorityError
	if errors.As(err, &unknown) {
		return fmt.Errorf("%w: name the file of its CA with --ca", err)
	}
	var authErr *acme.AuthorizationError
	if errors.As(err, &authErr) {
		var reasons []string
		for _, e := range authErr.Errors {
			reasons = append(reasons, problemDetail(e))
		}
		if len(reasons) > 0 {
			return errors.New(strings.Join(reasons, "; "))
		}
		return errors.New("the server does not say why it does not take " + authErr.Identifier + " for ours")
	}
	var orderErr *acme.OrderError
	if errors.As(err, &orderErr) && orderErr.Problem != nil {
		return errors.New(problemDetail(orderErr.Problem))
	}
	var problem *acme.Error
	if !errors.As(err, &problem) {
		return err
	}
	if wait, limited := acme.RateLimit(err); limited {
		return &Limited{Reason: problemDetail(problem), Wait: min(max(wait, 0), maxRetryAfter)}
	}
	return errors.New(problemDetail(problem))
}

// problemDetail is what a person reads of a problem document.
func problemDetail(err error) string {
	var e *acme.Error
	if !errors.As(err, &e) {
		return err.Error()
	}
	out := e.Detail
	for _, s := range e.Subproblems {
		out += "; " + s.Detail
	}
	if out == "" {
		out = strings.TrimPrefix(e.ProblemType, "urn:ietf:params:acme:error:")
	}
	return out
}
