package registry

import (
	"context"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/google/go-containerregistry/pkg/authn"
	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/v1/remote"
)

const (
	// rateLimitProbeTimeout bounds the question how long a registry wants to be left alone.
	rateLimitProbeTimeout = 5 * time.Second
	// maxRateLimitWait is the longest time that a registry is believed.
	maxRateLimitWait = 6 * time.Hour
	// rateLimitWindowDivisor of the window that a registry counts requests in is waited where it does not
	// say how long: the window moves, and a request becomes free now and then.
	rateLimitWindowDivisor = 100
)

// Limited is an error of a registry that has had too many requests.
type Limited struct {
	error
	Until time.Time // it wants to be left alone
}

func (l *Limited) Unwrap() error { return l.error }

// Limit asks a registry that has refused an image for too many requests how long to wait. The
// engine does not tell what stood in the head of the answer; a question without a body counts
// for nothing. Other errors are returned as they are.
func (k *Keys) Limit(ctx context.Context, image string, err error) error {
	if err == nil || !isRateLimitMessage(err.Error()) {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, rateLimitProbeTimeout)
	defer cancel()
	delay := time.Duration(0)
	ref, perr := name.ParseReference(image, name.WeakValidation)
	if perr == nil {
		recorder := &retryDelayRecorder{}
		_, _ = remote.Head(ref, remote.WithContext(ctx), remote.WithAuthFromKeychain(k), remote.WithTransport(recorder), remote.WithRetryStatusCodes(), remote.WithRetryBackoff(remote.Backoff{Steps: 1}))
		delay = recorder.delay
	}
	if delay == 0 {
		return err
	}
	delay = min(delay, maxRateLimitWait)
	return &Limited{fmt.Errorf("%w; it is asked again in %s", err, delay.Round(time.Second)), time.Now().Add(delay)}
}

func isRateLimitMessage(text string) bool {
	text = strings.ToLower(text)
	for _, phrase := range rateLimitPhrases {
		if strings.Contains(text, phrase) {
			return true
		}
	}
	return false
}

// Resolve implements authn.Keychain, with the same credentials as For.
func (k *Keys) Resolve(target authn.Resource) (authn.Authenticator, error) {
	a, _, err := k.authenticator(context.Background(), target)
	return a, err
}

// retryDelayRecorder notes for how long an answer wants its sender to be left alone.
type retryDelayRecorder struct{ delay time.Duration }

func (h *retryDelayRecorder) RoundTrip(r *http.Request) (*http.Response, error) {
	resp, err := http.DefaultTransport.RoundTrip(r)
	if err == nil {
		h.delay = max(h.delay, retryDelay(resp.Header, time.Now()))
	}
	return resp, err
}

// retryDelay reads Retry-After (RFC 9110, 10.2.3), else the window of RateLimit-Limit, as
// "100;w=21600", where RateLimit-Remaining says that nothing is left.
func retryDelay(h http.Header, now time.Time) time.Duration {
	after := h.Get("Retry-After")
	if s, err := strconv.Atoi(after); err == nil {
		return time.Duration(max(0, s)) * time.Second
	}
	if at, err := http.ParseTime(after); err == nil {
		return max(0, at.Sub(now))
	}
	left, _, _ := strings.Cut(h.Get("RateLimit-Remaining"), ";")
	_, window, _ := strings.Cut(h.Get("RateLimit-Limit"), ";w=")
	if s, err := strconv.Atoi(window); err == nil && left == "0" {
		return time.Duration(max(0, s)) * time.Second / rateLimitWindowDivisor
	}
	return 0
}
