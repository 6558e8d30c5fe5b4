package registry

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"orch/scripts/testkit/testutil"
)

func TestRetryDelayFromHeaders(t *testing.T) {
	now := time.Date(2026, 12, 21, 12, 0, 0, 0, time.UTC)
	for _, c := range []struct {
		header map[string]string
		want   time.Duration
	}{
		{nil, 0},
		{map[string]string{"Retry-After": "90"}, 90 * time.Second},
		{map[string]string{"Retry-After": "-5"}, 0},
		{map[string]string{"Retry-After": "soon"}, 0},
		{map[string]string{"Retry-After": "Mon, 21 Dec 2026 12:10:00 GMT"}, 10 * time.Minute},
		{map[string]string{"RateLimit-Limit": "100;w=21600", "RateLimit-Remaining": "0;w=21600"}, 216 * time.Second},
		{map[string]string{"RateLimit-Limit": "100;w=21600", "RateLimit-Remaining": "7;w=21600"}, 0},
	} {
		h := http.Header{}
		for k, v := range c.header {
			h.Set(k, v)
		}
		if got := retryDelay(h, now); got != c.want {
			t.Errorf("%v: %s, want %s", c.header, got, c.want)
		}
	}
}

func TestOnlyRateLimitErrorsProbeTheRegistry(t *testing.T) {
	requests := 0
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		requests++
		w.Header().Set("Retry-After", "600")
		w.WriteHeader(http.StatusTooManyRequests)
	}))
	defer s.Close()
	k := NewKeychain(func(string) (string, string, bool, error) { return "", "", false, nil })
	image := strings.TrimPrefix(s.URL, "http://") + "/shop:7"
	other := errors.New("manifest unknown")
	if err := k.CheckRateLimit(t.Context(), image, other); err != other || requests != 0 {
		t.Errorf("other error: got %v after %d requests, want it unchanged after none", err, requests)
	}
	start := time.Now()
	err := k.CheckRateLimit(t.Context(), image, ExplainError("a.example", errors.New("toomanyrequests: slow down")))
	var l *RateLimitError
	if !errors.As(err, &l) || l.Until.Before(start.Add(10*time.Minute)) || !strings.Contains(err.Error(), "retrying in 10m0s") || requests == 0 {
		t.Errorf("rate limit: got %v after %d requests, want a retry in 10 minutes", err, requests)
	}
	image = testutil.ReserveAddr() + "/shop:7"
	if err := k.CheckRateLimit(t.Context(), image, errors.New("toomanyrequests")); errors.As(err, &l) || err == nil {
		t.Errorf("unreachable registry: got %v, want the original error", err)
	}
}
