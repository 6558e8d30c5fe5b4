// Package backoff computes how long to wait before a retry, and waits. Only Sleep uses the clock, and nothing adds
// jitter, so pure plans can use the delays.
package backoff

import (
	"math"
	"net/http"
	"strconv"
	"time"
)

// Doubled returns first, doubled n times, or limit if that is less. A negative n counts as 0.
func Doubled(first time.Duration, n int, limit time.Duration) time.Duration {
	if n = max(n, 0); first > limit>>n {
		return limit
	}
	return first << n
}

// ParseRetryAfter returns the delay, between 0 and limit, that a Retry-After header asks for (RFC
// 9110, 10.2.3). The value is a date or seconds, which some servers send with a fraction. For
// anything else, ok is false.
func ParseRetryAfter(value string, now time.Time, limit time.Duration) (delay time.Duration, ok bool) {
	if seconds, err := strconv.ParseFloat(value, 64); err == nil && !math.IsNaN(seconds) {
		return time.Duration(min(max(seconds, 0), limit.Seconds()) * float64(time.Second)), true
	}
	if at, err := http.ParseTime(value); err == nil {
		return min(max(at.Sub(now), 0), limit), true
	}
	return 0, false
}
