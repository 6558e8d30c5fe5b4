package registry

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"orch/agent/lib/backoff"

	"github.com/google/go-containerregistry/pkg/authn"
	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/v1/remote"
)

const (
	// rateLimitProbeTimeout bounds the request that asks a registry how long to wait.
	rateLimitProbeTimeout = 5 * time.Second
	// maxRateLimitWait caps the delay that a registry can request.
	maxRateLimitWait = 6 * time.Hour
	// rateLimitWindowDivisor sets the delay when a registry sends no Retry-After: this fraction of
	// its rate limit window. The window slides, so quota frees up gradually.
	rateLimitWindowDivisor = 100
)

// RateLimitError means that a registry's rate limit was exceeded.
type RateLimitError struct {
	error
	Until time.Time // do not contact the registry before this time
}

func (l *RateLimitError) Unwrap() error { return l.error }

// CheckRateLimit asks the registry how long to wait if err is a rate limit error. The engine does
// not expose the response headers, so this sends a HEAD request, which does not count against the
// limit. Other errors are returned unchanged.
func (k *Keychain) CheckRateLimit(ctx context.Context, image string, err error) error {
	if err == nil || !isRateLimitMessage(err.Error()) {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, rateLimitProbeTimeout)
	defer cancel()

	delay := time.Duration(0)
	ref, perr := name.ParseReference(image, name.WeakValidation)
	if perr == nil {
		recorder := &retryDelayRecorder{}
		_, _ = remote.Head(ref, remote.WithContext(ctx), remote.WithAuthFromKeychain(k), remote.WithTransport(recorder),
			remote.WithRetryStatusCodes(), remote.WithRetryBackoff(remote.Backoff{Steps: 1}))
		delay = recorder.delay
	}
	if delay == 0 {
		return err
	}

	delay = min(delay, maxRateLimitWait)
	return &RateLimitError{fmt.Errorf("%w; retrying in %s", err, delay.Round(time.Second)), time.Now().Add(delay)}
}

func isRateLimitMessage(text string) bool {
	text = strings.ToLower(text)
	return slices.ContainsFunc(rateLimitPhrases, func(phrase string) bool { return strings.Contains(text, phrase) })
}

// Resolve implements authn.Keychain, with the same credentials as AuthHeader.
func (k *Keychain) Resolve(target authn.Resource) (authn.Authenticator, error) {
	a, _, err := k.authenticator(context.Background(), target)
	return a, err
}

// retryDelayRecorder is an HTTP transport that records the longest delay requested by any response.
type retryDelayRecorder struct{ delay time.Duration }

func (rdr *retryDelayRecorder) RoundTrip(r *http.Request) (*http.Response, error) {
	resp, err := http.DefaultTransport.RoundTrip(r)
	if err == nil {
		rdr.delay = max(rdr.delay, retryDelay(resp.Header, time.Now()))
	}
	return resp, err
}

// retryDelay returns the delay from Retry-After (RFC 9110, 10.2.3). Without that header, it uses
// the window of RateLimit-Limit, such as "100;w=21600", if RateLimit-Remaining is zero.
func retryDelay(h http.Header, now time.Time) time.Duration {
	if delay, ok := backoff.ParseRetryAfter(h.Get("Retry-After"), now, maxRateLimitWait); ok {
		return delay
	}
	left, _, _ := strings.Cut(h.Get("RateLimit-Remaining"), ";")
	_, window, _ := strings.Cut(h.Get("RateLimit-Limit"), ";w=")
	if s, err := strconv.Atoi(window); err == nil && left == "0" {
		return time.Duration(max(0, s)) * time.Second / rateLimitWindowDivisor
	}
	return 0
}
