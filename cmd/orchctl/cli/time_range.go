package cli

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// TimeRange is the text of --since and --until.
type TimeRange struct{ Since, Until string }

// Parse returns the range, in which a missing end is the zero time. Until is exclusive, so a date
// alone means the end of that day.
func (r TimeRange) Parse(now time.Time) (since, until time.Time, err error) {
	if since, err = ParseTime(r.Since, now); err != nil {
		return since, until, fmt.Errorf("--since %.80q: %w", r.Since, err)
	}
	if until, err = ParseTime(r.Until, now); err != nil {
		return since, until, fmt.Errorf("--until %.80q: %w", r.Until, err)
	}
	if _, dateErr := time.Parse(time.DateOnly, resolveDay(r.Until, now)); dateErr == nil {
		until = until.AddDate(0, 0, 1)
	}
	switch {
	case since.After(now):
		err = fmt.Errorf("--since %q is in the future (%s): give an earlier time, or a date with it", r.Since, since.Format(time.DateTime))
	case !until.IsZero() && !since.Before(until):
		err = fmt.Errorf("--since %q is not before --until %q: --since is the earlier time", r.Since, r.Until)
	}
	return since, until, err
}

// resolveDay trims text, and replaces a leading "today" or "yesterday" with its date.
func resolveDay(text string, now time.Time) string {
	text = strings.TrimSpace(text)
	switch day, _, _ := strings.Cut(text, " "); strings.ToLower(day) {
	case "today":
		return now.Format(time.DateOnly) + text[len(day):]
	case "yesterday":
		return now.AddDate(0, 0, -1).Format(time.DateOnly) + text[len(day):]
	}
	return text
}

var daysRE = regexp.MustCompile(`^(\d{1,4})([dw])(.*)$`)

// ParseTime reads how long ago (10m, 2d, 1d12h), a date, a time of today, or both. Without a zone, a time
// is in that of now. An empty text and a duration of zero give the zero time.
func ParseTime(text string, now time.Time) (time.Time, error) {
	if text = resolveDay(text, now); text == "" {
		return time.Time{}, nil
	}

	days, rest := 0, text
	if m := daysRE.FindStringSubmatch(text); m != nil {
		days, _ = strconv.Atoi(m[1])
		if m[2] == "w" {
			days *= 7
		}
		rest = "0s" + m[3]
	}

	if ago, err := time.ParseDuration(rest); err == nil && ago >= 0 {
		if ago == 0 && days == 0 {
			return time.Time{}, nil
		}
		return now.Add(-ago).Add(-time.Duration(days) * 24 * time.Hour), nil
	}

	if !strings.Contains(text[:min(len(text), 5)], "-") {
		text = now.Format(time.DateOnly) + "T" + text
	}
	text = strings.Replace(text, " ", "T", 1)
	for _, layout := range []string{time.RFC3339, "2006-01-02T15:04Z07:00", "2006-01-02T15:04:05", "2006-01-02T15:04", time.DateOnly} {
		if t, err := time.ParseInLocation(layout, text, now.Location()); err == nil {
			return t, nil
		}
	}

	return time.Time{}, errors.New("expected a positive duration (10m, 2d), a date (2026-03-01, yesterday), a time of today (14:30) or both ('2026-03-01 14:30')")
}
