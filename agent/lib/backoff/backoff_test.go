package backoff

import (
	"math"
	"testing"
	"time"
)

func TestDelayDoublesUpToTheLimit(t *testing.T) {
	for _, c := range []struct {
		first time.Duration
		n     int
		limit time.Duration
		want  time.Duration
	}{
		{time.Second, -1, time.Minute, time.Second},
		{time.Second, 0, time.Minute, time.Second},
		{time.Second, 5, time.Minute, 32 * time.Second},
		{time.Second, 6, time.Minute, time.Minute},
		{time.Second, 2, 4 * time.Second, 4 * time.Second},
		{time.Hour, 0, time.Minute, time.Minute},
		{time.Second, 34, math.MaxInt64, math.MaxInt64}, // the first that would overflow
		{time.Second, math.MaxInt, time.Minute, time.Minute},
	} {
		if got := Doubled(c.first, c.n, c.limit); got != c.want {
			t.Errorf("Doubled(%s, %d, %s) = %s, want %s", c.first, c.n, c.limit, got, c.want)
		}
	}
}

var now = time.Date(2026, 12, 21, 12, 0, 0, 0, time.UTC)

var retryAfterCases = []struct {
	value string
	want  time.Duration
	ok    bool
}{
	{"90", 90 * time.Second, true},
	{"1.5", 1500 * time.Millisecond, true},
	{"0", 0, true},
	{"-5", 0, true},
	{"99999999999999999999999", time.Hour, true},
	{"Mon, 21 Dec 2026 12:10:00 GMT", 10 * time.Minute, true},
	{"Thu, 01 Jan 1970 00:00:00 GMT", 0, true},
	{"Fri, 31 Dec 9999 23:59:59 GMT", time.Hour, true},
	{"", 0, false},
	{"soon", 0, false},
	{"NaN", 0, false},
}

func TestRetryAfterIsSecondsOrADate(t *testing.T) {
	for _, c := range retryAfterCases {
		if got, ok := ParseRetryAfter(c.value, now, time.Hour); got != c.want || ok != c.ok {
			t.Errorf("ParseRetryAfter(%q) = %s, %t, want %s, %t", c.value, got, ok, c.want, c.ok)
		}
	}
}

func FuzzRetryAfterIsBounded(f *testing.F) {
	for _, c := range retryAfterCases {
		f.Add(c.value)
	}
	for _, seed := range []string{"Inf", "-Inf", "1e300", "1e999"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, value string) {
		if got, ok := ParseRetryAfter(value, now, time.Hour); got < 0 || got > time.Hour || !ok && got != 0 {
			t.Errorf("ParseRetryAfter(%q) = %s, %t, want 0 to 1h, and 0 if it is invalid", value, got, ok)
		}
	})
}
