package appspec

import (
	"cmp"
	"fmt"
	"strconv"
	"time"
)

// Retention is a number of backups, such as 14, or an age, such as 30d or 72h. Empty means 30d.
type Retention string

const (
	DefaultRetention Retention = "30d"
	// maxRetention limits the number in a Retention, so that no age overflows.
	maxRetention = 36500

	// Of the backups within an age, all are kept for keepAllFor, then one of each hour until
	// keepHourlyFor, and then one of each day.
	keepAllFor    = time.Hour
	keepHourlyFor = 48 * time.Hour
)

// parse returns either a count or an age.
func (r Retention) parse() (count int, age time.Duration, err error) {
	text, unit := string(cmp.Or(r, DefaultRetention)), time.Duration(0)
	switch last := len(text) - 1; text[last] {
	case 'd':
		text, unit = text[:last], 24*time.Hour
	case 'h':
		text, unit = text[:last], time.Hour
	}
	n, err := strconv.ParseUint(text, 10, 16)
	switch {
	case err != nil || n < 1 || n > maxRetention:
		return 0, 0, fmt.Errorf("expected a number of backups such as 14, or an age in days or hours such as 30d or 72h, from 1 to %d; got %.40q",
			maxRetention, string(r))
	case unit == 0:
		return int(n), 0, nil
	}
	return 0, time.Duration(n) * unit, nil
}

// Validate returns an error that says what is expected, without the name of the key.
func (r Retention) Validate() error {
	_, _, err := r.parse()
	return err
}

// Expired returns the indexes of the backups to delete, given their times, newest first. The newest
// never expires, and none does if r is invalid.
//
// An age counts from the newest backup, and one backup beyond it is kept. So the first backup after
// a long interruption is not the only one left.
func (r Retention) Expired(times []time.Time) (expired []int) {
	count, maxAge, err := r.parse()
	if err != nil {
		return nil
	}

	for i := 1; i < len(times); i++ {
		age, newer := times[0].Sub(times[i]), times[i-1]
		lastOf := func(period time.Duration) bool { return !times[i].Truncate(period).Equal(newer.Truncate(period)) }

		var keep bool
		switch {
		case count > 0:
			keep = i < count
		case age >= maxAge:
			keep = times[0].Sub(newer) < maxAge
		case age <= keepAllFor:
			keep = true
		case age <= keepHourlyFor:
			keep = lastOf(time.Hour)
		default:
			keep = lastOf(24 * time.Hour)
		}
		if !keep {
			expired = append(expired, i)
		}
	}

	return expired
}

// KeepsLess reports whether r may delete a backup that old keeps. A number and an age cannot be
// compared, so a change between them may.
func (r Retention) KeepsLess(old Retention) bool {
	count, age, _ := r.parse()
	oldCount, oldAge, _ := old.parse()
	return old != "" && oldCount != 1 && (count < oldCount || age < oldAge)
}
