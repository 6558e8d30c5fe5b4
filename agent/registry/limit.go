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
	// limitTimeout bounds the question how long a registry wants to be left alone.
	limitTimeout = 5 * time.Second
	// limitMost is the longest time that a registry is believed.
	limitMost = 6 * time.Hour
	// limitShare of the window that a registry counts requests in is waited where it does not
	// say how long: the window moves, and a request becomes free now and then.
	limitShare = 100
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
	if err == nil || !limited(err.Error()) {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, limitTimeout)
	defer cancel()
	pause := time.Duration(0)
	ref, perr := name.ParseReference(image, name.WeakValidation)
	if perr == nil {
		heard := &hearing{}
		_, _ = remote.Head(ref, remote.WithContext(ctx), remote.WithAuthFromKeychain(k), remote.WithTransport(heard), remote.WithRetryStatusCodes(), remote.WithRetryBackoff(remote.Backoff{Steps: 1}))
		pause = heard.pause
	}
	if pause == 0 {
		return err
	}
	pause = min(pause, limitMost)
	return &Limited{fmt.Errorf("%w; it is asked again in %s", err, pause.Round(time.Second)), time.Now().Add(pause)}
}

func limited(text string) bool {
	text = strings.ToLower(text)
	for _, word := range tooMany {
		if strings.Contains(text, word) {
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

// hearing notes for how long an answer wants its sender to be left alone.
type hearing struct{ pause time.Duration }

func (h *hearing) RoundTrip(r *http.Request) (*http.Response, error) {
	resp, err := http.DefaultTransport.RoundTrip(r)
	if err == nil {
		h.pause = max(h.pause, pauseOf(resp.Header, time.Now()))
	}
	return resp, err
}

// pauseOf reads Retry-After (RFC 9110, 10.2.3), else the window of RateLimit-Limit, as
// "100;w=21600", where RateLimit-Remaining says that nothing is left.
func pauseOf(h http.Header, now time.Time) time.Duration {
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
		return time.Duration(max(0, s)) * time.Second / limitShare
	}
	return 0
}
