package appspec

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"
)

func TestJobDueTimes(t *testing.T) {
	for _, c := range []struct{ name, schedule, zone, after, want string }{
		{"UTC by default", "@daily", "", "2026-01-01T00:00:00Z", "01-02T00:00Z 01-03T00:00Z"},
		{"spring gap", "30 2 * * *", "Europe/Berlin", "2026-03-28T12:00:00Z", "03-29T03:00+02 03-30T02:30+02"},
		{"several in the gap", "*/20 2 * * *", "Europe/Berlin", "2026-03-28T12:00:00Z", "03-29T03:00+02 03-30T02:00+02"},
		{"repeated hour", "30 2 * * *", "Europe/Berlin", "2026-10-24T12:00:00Z", "10-25T02:30+02 10-26T02:30+01"},
		{"from within the repeated hour", "30 2 * * *", "Europe/Berlin", "2026-10-25T01:10:00Z", "10-26T02:30+01"},
		{"pace in autumn", "*/15 * * * *", "Europe/Berlin", "2026-10-25T00:40:00Z", "10-25T02:45+02 10-25T02:00+01 10-25T02:15+01"},
		{"pace in spring", "30 * * * *", "Europe/Berlin", "2026-03-29T00:00:00Z", "03-29T01:30+01 03-29T03:30+02"},
		{"no midnight", "@daily", "America/Santiago", "2026-09-05T12:00:00Z", "09-06T01:00-03 09-07T00:00-03"},
		{"end of a leap year", "0 12 * * *", "Europe/Berlin", "2040-12-30T12:00:00Z", "12-31T12:00+01 01-01T12:00+01"},
		{"leap day", "0 0 29 feb *", "", "2026-01-01T00:00:00Z", "02-29T00:00Z 02-29T00:00Z"},
		{"Sunday as 7", "0 0 * * 7", "", "2026-01-01T00:00:00Z", "01-04T00:00Z 01-11T00:00Z"},
		{"either day field", "0 0 3 * mon-tue", "", "2026-01-01T00:00:00Z", "01-03T00:00Z 01-05T00:00Z 01-06T00:00Z"},
	} {
		at, err := time.Parse(time.RFC3339, c.after)
		var got []string
		for range strings.FieldsSeq(c.want) {
			if err == nil {
				at, err = Job{Schedule: c.schedule, Timezone: c.zone}.NextDue(at)
			}
			got = append(got, at.Format("01-02T15:04Z07"))
		}
		if err != nil || strings.Join(got, " ") != c.want {
			t.Errorf("%s: due times = %v, %v, want %s", c.name, got, err, c.want)
		}
	}
}

// The model watches the local clock minute by minute. A time is due when the clock first reaches
// or passes it, or, in a schedule for every hour, whenever the clock shows it.
func TestDueTimesAcrossClockChanges(t *testing.T) {
	zones := []string{"Europe/Berlin", "America/New_York", "Australia/Lord_Howe", "America/Santiago", "America/Havana",
		"Asia/Beirut", "Africa/Cairo", "Africa/Casablanca", "Antarctica/Troll", "Pacific/Chatham", "Pacific/Apia", "America/Nuuk"}
	join := func(values []int) string { return strings.ReplaceAll(strings.Trim(fmt.Sprint(values), "[]"), " ", ",") }
	rapid.Check(t, func(t *rapid.T) {
		minutes := rapid.SliceOfN(rapid.IntRange(0, 59), 1, 4).Draw(t, "minutes")
		hours := rapid.SliceOfN(rapid.SampledFrom([]int{0, 1, 2, 3, 4, 12, 22, 23}), 0, 3).Draw(t, "hours")
		year := time.Date(rapid.IntRange(2011, 2045).Draw(t, "year"), time.Month(rapid.IntRange(1, 12).Draw(t, "month")), 1, 0, 0, 0, 0, time.UTC)
		job := Job{Schedule: join(minutes) + " " + join(hours) + " * * *"}
		if len(hours) == 0 {
			job.Schedule = join(minutes) + " * * * *"
		}
		schedule, err := parseSchedule(job.Schedule)
		if err != nil {
			t.Fatal(err)
		}
		matches := func(local int64) bool {
			return slices.Contains(minutes, int(local%60)) && (len(hours) == 0 || slices.Contains(hours, int(local/60%24)))
		}
		for _, job.Timezone = range zones {
			zone, err := job.location()
			if err != nil {
				t.Fatal(err)
			}
			_, change := year.In(zone).ZoneBounds()
			if change.IsZero() {
				change = year
			}
			localMinute := func(at time.Time) int64 { _, offset := at.In(zone).Zone(); return (at.Unix() + int64(offset)) / 60 }
			at := change.Add(-30 * time.Hour).Truncate(time.Minute)
			var want []time.Time
			for reached, now := localMinute(at), at.Add(time.Minute); now.Before(change.Add(60 * time.Hour)); now = now.Add(time.Minute) {
				due := len(hours) == 0 && matches(localMinute(now))
				for ; len(hours) > 0 && reached < localMinute(now); reached++ {
					due = due || matches(reached+1)
				}
				if due {
					want = append(want, now)
				}
			}
			// The result must not depend on when the leader asks.
			for _, w := range want {
				for _, from := range []time.Time{at, at.Add(w.Sub(at) / 2), w.Add(-time.Millisecond)} {
					if got, _ := schedule.next(from.In(zone)); !got.Equal(w) {
						t.Fatalf("%+v after %s: due at %s, want %s", job, from.In(zone), got, w.In(zone))
					}
				}
				at = w
			}
		}
	})
}

func validateJob(name string, job Job) error {
	return Spec{Name: "shop", Image: "shop:1", Jobs: map[string]Job{name: job}}.WithDefaults().Validate()
}

func TestInvalidJobsAreRefused(t *testing.T) {
	command := []string{"backup"}
	for _, schedule := range []string{"", "* * * *", "* * * * * *", "0 0 1 1 * 2030", "@reboot", "@everysecond", "60 * * * *", "*/0 * * * *",
		"*/90 * * * *", "70/5 * * * *", "1,99 * * * *", "*,99 * * * *", "1-2-3 * * * *", "5-1 * * * *", "mon * * * *", "0 24 * * *",
		"0 0 0 * *", "0 0 30 2 *", "0 0 31 apr,jun *", "0 0 * 13 *", "0 0 * * 8", "TZ=UTC 0 0 * * *"} {
		err := validateJob("backup", Job{Schedule: schedule, Command: command})
		if err == nil || !strings.Contains(err.Error(), "jobs.backup.schedule: expected") || !strings.Contains(err.Error(), fmt.Sprintf("got %q", schedule)) {
			t.Errorf("schedule %q: error = %v, want the key and the value", schedule, err)
		}
	}
	for _, zone := range []string{"Mars/Olympus", "Local", "localtime", "../UTC", "Europe", "+02:00"} {
		err := validateJob("backup", Job{Schedule: "@daily", Timezone: zone, Command: command})
		if err == nil || !strings.Contains(err.Error(), "jobs.backup.timezone") || !strings.Contains(err.Error(), zone) {
			t.Errorf("zone %q: error = %v, want the key and the value", zone, err)
		}
	}
	err := validateJob("a/b", Job{Schedule: "@daily", Timeout: 1})
	for _, key := range []string{"jobs.a/b: ", "jobs.a/b.command: ", "jobs.a/b.timeout: "} {
		if err == nil || !strings.Contains(err.Error(), key) {
			t.Errorf("error = %v, want a fault of %s", err, key)
		}
	}
}

func FuzzJobSchedule(f *testing.F) {
	for _, seed := range []string{"* * * * *", "@weekly", "@midnight", "0 0 29 2 */7", "1-59/2 0,12 */10 JAN-jun fri-7", "0 0 30 2 *"} {
		f.Add(seed, uint32(1774746000))
	}
	f.Fuzz(func(t *testing.T, schedule string, unix uint32) {
		job, after := Job{Schedule: schedule, Timezone: "Australia/Lord_Howe", Command: []string{"backup"}}, time.Unix(int64(unix), 0)
		due, err := job.NextDue(after)
		if invalid := validateJob("backup", job); (invalid == nil) != (err == nil) || err == nil && !due.After(after) {
			t.Fatalf("Validate = %v, but NextDue(%s) = %s, %v", invalid, after, due, err)
		}
	})
}

func TestDescendingRangeGetsAValidSuggestion(t *testing.T) {
	for _, c := range []struct{ format, wrong, want string }{
		{"0 0 * * %s", "sat-sun", "6-7"}, {"0 0 * * %s", "FRI-MON", "5-7,0-1"}, {"0 %s * * *", "22-2", "22-23,0-2"}, {"0 0 1 %s *", "dec-feb", "12-12,1-2"},
	} {
		if _, err := parseSchedule(fmt.Sprintf(c.format, c.wrong)); err == nil || !strings.Contains(err.Error(), "write "+c.want+" ") {
			t.Errorf("%s: error = %v, want it to suggest %s", c.wrong, err, c.want)
		}
		if _, err := parseSchedule(fmt.Sprintf(c.format, c.want)); err != nil {
			t.Errorf("the suggestion %s is refused: %v", c.want, err)
		}
	}
}
