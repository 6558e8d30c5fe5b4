package registry

import (
	"errors"
	"fmt"
	"strings"
	"unicode"

	"orch/fsm"
)

// An error from ExplainError matches one of these if the registry rejected the request.
var (
	// ErrUnauthorized means that the credentials are wrong or missing.
	ErrUnauthorized = errors.New("the registry rejected the credentials")
	// ErrDenied means that the user has no access. Some registries also return it for a repository
	// that does not exist.
	ErrDenied = errors.New("the registry denied access")
	// ErrNotFound means that the registry does not have the tag or digest.
	ErrNotFound = errors.New("the registry does not have the image")
)

// ecrAdvice replaces the advice to log in: a password for ECR expires after 12 hours, and a
// stored one takes precedence over the machine's role.
const ecrAdvice = "registry %[1]s denied access: allow " + ecrPermissions + " for the IAM role of every machine, " +
	"and remove any stored password, which lasts only 12 hours, with 'orchctl registry logout %[1]s'"

// classifiedError also matches its kind in errors.Is. Its text is unchanged.
type classifiedError struct {
	error
	kind error
}

func (c classifiedError) Unwrap() error        { return c.error }
func (c classifiedError) Is(target error) bool { return target == c.kind }

// ExplainError adds advice to a registry error reported by the container engine. The engine has no
// error types for these, so they are matched by text.
func ExplainError(host string, err error) error {
	if err == nil {
		return nil
	}
	err = sanitizedError{err}

	text := strings.ToLower(err.Error())
	for _, s := range errorPatterns {
		for _, phrase := range s.phrases {
			if !strings.Contains(text, phrase) {
				continue
			}

			if (s.kind == ErrUnauthorized || s.kind == ErrDenied) && isPrivateECR(host) {
				s.message = ecrAdvice
			}
			if s.kind == ErrUnauthorized || s.kind == ErrDenied { // these advise a command
				host = fsm.CommandArgument(host, "REGISTRY")
			}

			return classifiedError{fmt.Errorf(s.message+" (%w)", host, err), s.kind}
		}
	}

	return fmt.Errorf("registry %s: %w", host, err)
}

// sanitizedError replaces control characters in text from a registry, which a terminal might
// interpret.
type sanitizedError struct{ error }

func (e sanitizedError) Unwrap() error { return e.error }

func (e sanitizedError) Error() string {
	return strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return ' '
		}
		return r
	}, e.error.Error())
}

var rateLimitPhrases = []string{"toomanyrequests", "too many requests", "rate limit"}

var errorPatterns = []struct {
	message string
	kind    error
	phrases []string
}{
	{"not enough disk space to pull from %s: run 'docker system df' to see what uses it", nil, []string{"no space left"}},
	{"registry %s is rate limiting requests; logging in ('orchctl registry login') may raise the limit", nil, rateLimitPhrases},
	// Docker Hub adds "unauthorized" to this response even if the password is correct.
	{"registry %[1]s has no such image or denied access: check the image name, or run 'orchctl registry login %[1]s -u NAME'",
		ErrDenied, []string{"access denied", "access to the resource is denied"}},
	{"registry %[1]s rejected the user name or password: run 'orchctl registry login %[1]s -u NAME'",
		ErrUnauthorized, []string{"incorrect username or password", "authentication required", "unauthorized", "no basic auth"}},
	{"registry %[1]s has no such image or denied access: check the image name, or run 'orchctl registry login %[1]s -u NAME'",
		ErrDenied, []string{"forbidden", "denied:"}},
	{"registry %s has no image for this node's platform: build the image for this platform too", nil, []string{"no matching manifest"}},
	{"registry %s has no such image: check its name and tag",
		ErrNotFound, []string{"manifest unknown", "not found", "name unknown", "name_unknown", "manifest_unknown", "repository name not known"}},
	{"the certificate of registry %[1]s is not trusted: install its CA as /etc/docker/certs.d/%[1]s/ca.crt on every node",
		nil, []string{"x509", "certificate"}},
	{"registry %s does not support TLS: if you trust the network, add it to insecure-registries in /etc/docker/daemon.json on every node",
		nil, []string{"http response to https client"}},
	{"registry %s is unreachable",
		nil, []string{"no such host", "connection refused", "i/o timeout", "deadline exceeded", "no route to host", "server misbehaving", "request canceled", "awaiting headers", "network is unreachable"}},
}
