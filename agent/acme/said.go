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

// said turns an error of the library into what the server has said, without the words of its
// protocol.
func said(err error) error {
	if err == nil {
		return nil
	}
	var unknown x509.UnknownAuthorityError
	if errors.As(err, &unknown) {
		return fmt.Errorf("%w: name the file of its CA with --ca", err)
	}
	var refused *acme.AuthorizationError
	if errors.As(err, &refused) {
		var why []string
		for _, e := range refused.Errors {
			why = append(why, detail(e))
		}
		if len(why) > 0 {
			return errors.New(strings.Join(why, "; "))
		}
		return errors.New("the server does not say why it does not take " + refused.Identifier + " for ours")
	}
	var ended *acme.OrderError
	if errors.As(err, &ended) && ended.Problem != nil {
		return errors.New(detail(ended.Problem))
	}
	var answer *acme.Error
	if !errors.As(err, &answer) {
		return err
	}
	if wait, limited := acme.RateLimit(err); limited {
		return &Limited{Reason: detail(answer), Wait: min(max(wait, 0), maxRetryAfter)}
	}
	return errors.New(detail(answer))
}

// detail is what a person reads of a problem document.
func detail(err error) string {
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
