package cli

import (
	"strings"
	"testing"
	"time"
)

var testNow = time.Date(2026, 3, 10, 15, 0, 0, 0, time.FixedZone("", 2*3600))

func TestTimeRange(t *testing.T) {
	for _, c := range []struct{ since, until, want string }{
		{"", "", "- -"},
		{"0s", "", "- -"},
		{"10m", "1m30s", "03-10 14:50:00 03-10 14:58:30"},
		{"1w", "1d12h", "03-03 15:00:00 03-09 03:00:00"},
		{"2026-03-09", "2026-03-09", "03-09 00:00:00 03-10 00:00:00"},
		{" 9:05", "14:30:15", "03-10 09:05:00 03-10 14:30:15"},
		{"2026-03-09 14:30", "2026-03-09T14:30:00.5Z", "03-09 14:30:00 03-09 16:30:00"},
		{"yesterday", "Yesterday ", "03-09 00:00:00 03-10 00:00:00"},
		{"yesterday 6:30", "today 9:00", "03-09 06:30:00 03-10 09:00:00"},
		{"yesterday morning", "", `--since "yesterday morning": expected`},
		{"-5m", "", `--since "-5m": expected a positive duration`},
		{"5", "", `--since "5": expected a positive duration`},
		{"", "2026-02-30", `--until "2026-02-30": expected`},
		{"16:00", "", `--since "16:00" is in the future (2026-03-10 16:00:00)`},
		{"1h", "2h", `--since "1h" is not before --until "2h"`},
	} {
		since, until, err := TimeRange{c.since, c.until}.Parse(testNow)
		format := func(at time.Time) string {
			if at.IsZero() {
				return "-"
			}
			return at.In(testNow.Location()).Format("01-02 15:04:05")
		}
		got := format(since) + " " + format(until)
		if err != nil {
			got = err.Error()
		}
		if !strings.HasPrefix(got, c.want) {
			t.Errorf("since %q until %q = %q, want %q", c.since, c.until, got, c.want)
		}
	}
}

func FuzzParseTime(f *testing.F) {
	for _, seed := range []string{"2d", "9999w1h", "14:30", "2026-03-01 14:30", "2026-03-01T14:30:00+02:00"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		at, err := ParseTime(text, testNow)
		if err != nil || at.IsZero() {
			return
		}
		if again, err := ParseTime(at.Format(time.RFC3339Nano), testNow); err != nil || !again.Equal(at) {
			t.Errorf("%q is %v, which reads back as %v, %v", text, at, again, err)
		}
	})
}
