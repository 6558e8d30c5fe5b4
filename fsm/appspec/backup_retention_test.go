package appspec

import (
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"
)

func TestRetentionValidation(t *testing.T) {
	for _, r := range []Retention{"", "1", "14", "72h", "30d", "36500d"} {
		if err := r.Validate(); err != nil {
			t.Errorf("%q: %v", r, err)
		}
	}
	for _, r := range []Retention{"0", "0d", "-1", "+1", "d", "30m", "1.5d", "4w", "30 d", "36501d", "99999999999999999999"} {
		if r.Validate() == nil || r.Expired([]time.Time{time.Unix(1e9, 0), time.Unix(1, 0)}) != nil {
			t.Errorf("%q is valid or lets a backup expire", r)
		}
	}
}

// prunedAfterEach makes a backup after each gap, and applies r each time.
func prunedAfterEach(r Retention, gaps []time.Duration) (kept []time.Time) {
	now := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	for _, gap := range gaps {
		now = now.Add(gap)
		kept = slices.Insert(kept, 0, now)
		for _, i := range slices.Backward(r.Expired(kept)) {
			kept = slices.Delete(kept, i, i+1)
		}
	}
	return kept
}

func TestRetentionThinsFrequentBackups(t *testing.T) {
	kept := prunedAfterEach("", slices.Repeat([]time.Duration{5 * time.Minute}, 40*24*12))
	if want := 13 + 47 + 28 + 1; len(kept) != want {
		t.Errorf("%d backups are left, want %d: those of an hour, 47 hourly, 28 daily and one older", len(kept), want)
	}
	if age := kept[0].Sub(kept[len(kept)-1]); age < 30*24*time.Hour || age > 31*24*time.Hour {
		t.Errorf("the oldest backup is %s old, want 30 to 31 days", age)
	}
}

func TestRetentionKeepsWhatItPromises(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		lengths := []time.Duration{time.Minute, 25 * time.Minute, 7 * time.Hour, 24 * time.Hour, 90 * 24 * time.Hour}
		gaps := rapid.SliceOfN(rapid.SampledFrom(lengths), 1, 200).Draw(t, "gaps")
		r := rapid.SampledFrom([]Retention{"1", "14", "1h", "72h", "30d"}).Draw(t, "keep")
		all, kept := prunedAfterEach("36500", gaps), prunedAfterEach(r, gaps)
		count, age, _ := r.parse()
		if count > 0 {
			if want := all[:min(count, len(all))]; !slices.Equal(kept, want) {
				t.Fatalf("kept %v, want %v", kept, want)
			}
			return
		}
		if kept[0] != all[0] || len(kept) < min(2, len(all)) {
			t.Fatalf("kept %v of %v, want the newest and an older one", kept, all)
		}
		if len(kept) > 2 && kept[0].Sub(kept[len(kept)-2]) >= age {
			t.Fatalf("kept %v, want at most one beyond %s", kept, age)
		}
		for _, at := range all {
			sameDay := func(k time.Time) bool { return k.YearDay() == at.YearDay() && k.Year() == at.Year() }
			if all[0].Sub(at) < age && !slices.ContainsFunc(kept, sameDay) {
				t.Fatalf("kept %v, want a backup of the day of %v", kept, at)
			}
		}
	})
}
