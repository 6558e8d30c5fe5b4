package appspec

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/adhocore/gronx"

	"orch/fsm/lazyregexp"
)

// Only proposers use this file. Applying a command never depends on zone data, which differ between
// machines.

// cronField describes one of the five fields of a schedule.
type cronField struct {
	name      string
	low, high int
	item      *lazyregexp.Regexp
	// at returns a time at which the field has value v.
	at func(v int) time.Time
}

// cronItem matches one item of a field's list. gronx alone would accept 1-2-3, or MON as a minute.
func cronItem(names string) *lazyregexp.Regexp {
	value := `(?:\d{1,2}` + names + `)`
	return lazyregexp.New(`(?i)^(?:\*|` + value + `(?:-` + value + `)?)(?:/(\d{1,2}))?$`)
}

func dateIn2000(month, day, hour, minute int) time.Time {
	return time.Date(2000, time.Month(month), day, hour, minute, 0, 0, time.UTC)
}

var (
	cronFields = []cronField{
		{"minute", 0, 59, cronItem(""), func(v int) time.Time { return dateIn2000(1, 1, 0, v) }},
		{"hour", 0, 23, cronItem(""), func(v int) time.Time { return dateIn2000(1, 1, v, 0) }},
		{"day of the month", 1, 31, cronItem(""), func(v int) time.Time { return dateIn2000(1, v, 0, 0) }},
		{"month", 1, 12, cronItem("|JAN|FEB|MAR|APR|MAY|JUN|JUL|AUG|SEP|OCT|NOV|DEC"), func(v int) time.Time { return dateIn2000(v, 1, 0, 0) }},
		{"day of the week", 0, 7, cronItem("|SUN|MON|TUE|WED|THU|FRI|SAT"), func(v int) time.Time { return dateIn2000(1, 2+v, 0, 0) }},
	}
	cronMacros = []string{"@hourly", "@daily", "@weekly", "@monthly", "@yearly", "@annually"}
	// zoneRE excludes the files that only some machines have, such as localtime and posix/….
	zoneRE = lazyregexp.New(`^[A-Z][A-Za-z0-9_+/-]{0,63}$`)
)

const (
	maxScheduleLength = 200
	// searchDays covers the longest wait for February 29 to fall on a given day of the week.
	searchDays = 41 * 366
	daySeconds = 24 * 60 * 60
)

// cronSchedule is a parsed schedule. It knows nothing of time zones.
type cronSchedule struct {
	minutes, hours []int
	days           []string // gronx segments that match every time of the scheduled days
}

// parseSchedule returns an error that completes "expected …".
func parseSchedule(text string) (cronSchedule, error) {
	fields := strings.Fields(text)
	if len(fields) == 1 && fields[0] == "@midnight" {
		fields[0] = "@daily"
	}

	isMacro := len(fields) == 1 && slices.Contains(cronMacros, fields[0])
	segments, err := gronx.Segments(strings.Join(fields, " "))
	hasAllFields := isMacro || len(fields) == len(cronFields)
	if err != nil || len(text) > maxScheduleLength || !hasAllFields {
		return cronSchedule{}, errors.New(`five fields (minute, hour, day of the month, month, day of the week) such as "30 2 * * *", ` +
			"or @hourly, @daily, @weekly, @monthly or @yearly")
	}

	if isMacro {
		fields = segments[1:]
	}

	values := make([][]int, len(cronFields))
	for i, f := range cronFields {
		var ok bool
		if values[i], ok = f.values(fields[i], segments[i+1], i+1); !ok {
			return cronSchedule{}, fmt.Errorf("the %s to be *, or values, ascending ranges and steps within %d-%d%s", f.name, f.low, f.high,
				f.descendingRangeHint(segments[i+1]))
		}
	}

	c := cronSchedule{minutes: values[0], hours: values[1], days: append([]string{"*", "*", "*"}, segments[3:]...)}
	if _, ok := c.firstFrom(0); !ok {
		return cronSchedule{}, errors.New("a day that exists in one of its months")
	}

	return c, nil
}

// values returns the sorted values that a field matches. segment is the field as gronx has
// normalized it, at the given position.
func (f cronField) values(field, segment string, position int) (values []int, ok bool) {
	for item := range strings.SplitSeq(field, ",") {
		match := f.item.FindStringSubmatch(item)
		if match == nil {
			return nil, false
		}
		if step, _ := strconv.Atoi(match[1]); step > f.high+1 { // */90 does not mean every 90 minutes
			return nil, false
		}
	}

	var checker gronx.SegmentChecker
	for item := range strings.SplitSeq(segment, ",") {
		before := len(values)
		for v := f.low; v <= f.high; v++ {
			checker.SetRef(f.at(v))
			if due, err := checker.CheckDue(item, position); err != nil {
				return nil, false
			} else if due {
				values = append(values, v)
			}
		}
		if len(values) == before {
			return nil, false
		}
	}

	slices.Sort(values)
	return slices.Compact(values), true
}

// descendingRangeHint says how to write a range that wraps around, such as sat-sun or 22-2. segment
// is the field with numbers in place of names.
func (f cronField) descendingRangeHint(segment string) string {
	for item := range strings.SplitSeq(segment, ",") {
		first, last, _ := strings.Cut(item, "-")
		from, _ := strconv.Atoi(first)
		to, err := strconv.Atoi(last)
		switch {
		case err != nil || from <= to || from > f.high || to < f.low:
		case f.high == 7 && to == 0: // Sunday is 0 and 7
			return fmt.Sprintf(" (write %d-7 for a range that ends on Sunday)", from)
		default:
			return fmt.Sprintf(" (write %d-%d,%d-%d for a range that wraps around)", from, f.high, f.low, to)
		}
	}
	return ""
}

// firstFrom returns the first match at or after a local time. Local times are seconds since
// 1970-01-01 00:00 on the local clock.
func (c cronSchedule) firstFrom(local int64) (int64, bool) {
	cron := gronx.New()
	for day := local / daySeconds; day < local/daySeconds+searchDays; day++ {
		cron.C.SetRef(time.Unix(day*daySeconds, 0).UTC())
		if due, _ := cron.SegmentsDue(c.days); !due {
			continue
		}
		for _, hour := range c.hours {
			for _, minute := range c.minutes {
				if at := day*daySeconds + int64(hour*3600+minute*60); at >= local {
					return at, true
				}
			}
		}
	}
	return 0, false
}

// next returns the first due time after t, in t's zone. It goes through the periods in which the
// zone's offset is constant, because gronx's own search skips the times that a change leaves out.
//
// A schedule for every hour keeps its pace through a change. Any other runs once for a repeated
// time, at its first occurrence, and at the change for the times that are left out.
func (c cronSchedule) next(t time.Time) (time.Time, bool) {
	zone, everyHour := t.Location(), len(c.hours) == 24
	offsetAt := func(unix int64) int64 {
		_, offset := time.Unix(unix, 0).In(zone).Zone()
		return int64(offset)
	}

	for from := t.Unix() + 1; ; {
		start, end := time.Unix(from, 0).In(zone).ZoneBounds()
		offset := offsetAt(from)
		earliest := from + offset
		if !everyHour && !start.IsZero() {
			reached := start.Unix() + offsetAt(start.Unix()-1) // the local time just before the change
			if earliest < reached || from == start.Unix() {
				earliest = reached
			}
		}

		local, ok := c.firstFrom(earliest)
		if !ok {
			return time.Time{}, false
		}

		if !end.IsZero() && end.Unix() <= from { // ZoneBounds ends a leap year one day early
			end = time.Unix(from+daySeconds, 0)
		}
		if at := max(local-offset, from); end.IsZero() || at < end.Unix() {
			return time.Unix(at, 0).In(zone), true
		}
		from = end.Unix()
	}
}

// Zone returns the name of the job's time zone.
func (j Job) Zone() string { return cmp.Or(j.Timezone, "UTC") }

func (j Job) location() (*time.Location, error) {
	if !zoneRE.MatchString(j.Zone()) || j.Timezone == "Local" {
		return nil, fmt.Errorf("unknown time zone %q", j.Timezone)
	}
	return time.LoadLocation(j.Zone())
}

// NextDue returns the first time after t at which the job is due.
func (j Job) NextDue(t time.Time) (time.Time, error) {
	schedule, err := parseSchedule(j.Schedule)
	if err != nil {
		return time.Time{}, fmt.Errorf("schedule %q: expected %w", j.Schedule, err)
	}
	zone, err := j.location()
	if err != nil {
		return time.Time{}, err
	}
	due, ok := schedule.next(t.In(zone))
	if !ok {
		return time.Time{}, fmt.Errorf("schedule %q never matches", j.Schedule)
	}
	return due, nil
}
