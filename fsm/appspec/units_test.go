package appspec

import (
	"testing"
	"time"
)

// Normalizing preserves the value and is idempotent.
func FuzzSizeAndFileMode(f *testing.F) {
	for _, seed := range []string{"", "256m", "1.5GiB", "65537", "1e30", "NaN", "-1g", "0640", "0o400", "777", "0044", "1777"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if size := Size(text).Normalized(); size.Bytes() != Size(text).Bytes() || size.Normalized() != size {
			t.Errorf("size %q of %d bytes became %q of %d", text, Size(text).Bytes(), size, size.Bytes())
		}
		if mode := FileMode(text).Normalized(); mode.Perm() != FileMode(text).Perm() || mode.Normalized() != mode || mode.Perm() > 0o777 {
			t.Errorf("mode %q (%o) became %q (%o)", text, FileMode(text).Perm(), mode, mode.Perm())
		}
	})
}

// Days are written back as hours, which every release reads.
func TestDurationAcceptsWholeDays(t *testing.T) {
	for text, want := range map[string]string{"1d": "24h0m0s", "65535d": "1572840h0m0s", "90s": "1m30s", "d": "", "-1d": "", "1.5d": "", "1d2h": "", "65536d": ""} {
		var d Duration
		err := d.UnmarshalText([]byte(text))
		if got, _ := d.MarshalText(); (err != nil) != (want == "") || err == nil && string(got) != want {
			t.Errorf("%s is read as %s, %v; want %q", text, got, err, want)
		}
	}
}

func TestFormatDurationCanBeReadAgain(t *testing.T) {
	for _, text := range []string{"31d", "24h", "36h", "1h30m", "10m", "1m30s", "1h0m10s", "750ms", "0s"} {
		var d Duration
		if err := d.UnmarshalText([]byte(text)); err != nil || FormatDuration(time.Duration(d)) != text {
			t.Errorf("%s is written as %s (%v)", text, FormatDuration(time.Duration(d)), err)
		}
	}
}
