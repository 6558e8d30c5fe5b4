package registry

import (
	"errors"
	"fmt"
	"strings"
	"unicode"
)

// Errors of Said match one of these if the registry has answered and refused.
var (
	// ErrUnauthorized means that the credentials are wrong or missing.
	ErrUnauthorized = errors.New("the registry rejected the credentials")
	// ErrDenied means that the user has no access. Some registries also answer this for a
	// repository that does not exist.
	ErrDenied = errors.New("the registry denied access")
	// ErrNotFound means that the registry does not have the tag or digest.
	ErrNotFound = errors.New("the registry does not have the image")
)

// ecrAdvice replaces the advice to log in: a password for ECR expires after 12 hours, and a
// stored one takes precedence over the machine's role.
const ecrAdvice = "registry %[1]s denied access: allow " + ecrPermissions + " for the IAM role of every machine, " +
	"and remove any stored password, which lasts only 12 hours, with 'orchctl registry logout %[1]s'"

// classifiedError is an error that also matches its kind, without a change to its text.
type classifiedError struct {
	error
	kind error
}

func (c classifiedError) Unwrap() error        { return c.error }
func (c classifiedError) Is(target error) bool { return target == c.kind }

// Said turns what the container engine says of a registry into what to do about it. The
// engine has no types for that, only words.
func Said(host string, err error) error {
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
			return classifiedError{fmt.Errorf(s.message+" (%w)", host, err), s.kind}
		}
	}
	return fmt.Errorf("registry %s: %w", host, err)
}

// sanitizedError is an error whose text is a registry's, which may send what a terminal obeys.
type sanitizedError struct{ error }

func (p sanitizedError) Unwrap() error { return p.error }

func (p sanitizedError) Error() string {
	return strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return ' '
		}
		return r
	}, p.error.Error())
}

var rateLimitPhrases = []string{"toomanyrequests", "too many requests", "rate limit"}

var errorPatterns = []struct {
	message string
	kind    error
	phrases []string
}{
	{"no room on this machine's disk for what %s sends: 'docker system df' shows what takes it", nil, []string{"no space left"}},
	{"registry %s has had too many requests; with an account ('orchctl registry login') it may allow more", nil, rateLimitPhrases},
	// Docker Hub adds "unauthorized" to this answer, also when the password is right.
	{"registry %[1]s has no such image, or not for us: look at its name, or orchctl registry login %[1]s -u NAME", ErrDenied, []string{"access denied", "access to the resource is denied"}},
	{"registry %[1]s does not know the user or the password: orchctl registry login %[1]s -u NAME", ErrUnauthorized, []string{"incorrect username or password", "authentication required", "unauthorized", "no basic auth"}},
	{"registry %[1]s has no such image, or not for us: look at its name, or orchctl registry login %[1]s -u NAME", ErrDenied, []string{"forbidden", "denied:"}},
	{"registry %s has it for no machine of this kind: build it for this one too", nil, []string{"no matching manifest"}},
	{"registry %s has no such image: look at its name and tag", ErrNotFound, []string{"manifest unknown", "not found", "name unknown", "name_unknown", "manifest_unknown", "repository name not known"}},
	{"the certificate of registry %[1]s is not known here: put its CA into /etc/docker/certs.d/%[1]s/ca.crt on every node", nil, []string{"x509", "certificate"}},
	{"registry %s speaks no TLS: name it in insecure-registries of /etc/docker/daemon.json on every node, if you trust the line", nil, []string{"http response to https client"}},
	{"registry %s does not answer", nil, []string{"no such host", "connection refused", "i/o timeout", "deadline exceeded", "no route to host", "server misbehaving", "request canceled", "awaiting headers", "network is unreachable"}},
}
