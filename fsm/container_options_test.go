package fsm

import "testing"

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
