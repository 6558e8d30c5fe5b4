package appspec

import (
	"slices"
	"testing"
)

func FuzzParseVolumeKey(f *testing.F) {
	for _, key := range []string{"db", "db.2", "db.0", "db.02", "db.-1", ".markers", "../x", "a.1/b", ""} {
		f.Add(key)
	}
	f.Fuzz(func(t *testing.T, key string) {
		name, replica, ok := ParseVolumeKey(key)
		if ok && (VolumeKey(name, replica) != key || key[0] == '.' || slices.Contains([]byte(key), '/')) {
			t.Errorf("ParseVolumeKey(%q) = %q, %d; want a refusal", key, name, replica)
		}
	})
}
