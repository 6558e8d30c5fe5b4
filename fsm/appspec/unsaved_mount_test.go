package appspec

import (
	"path"
	"slices"
	"testing"
)

func TestUnsavedMountsSkipMalformedAndRepeatedLines(t *testing.T) {
	want := []UnsavedMount{{".", "/app"}, {"../a:b", "/etc/a:b"}}
	list := UnsavedMounts("nothing\n.:/\n.:app\n").With(want[0]).With(want[1]).With(UnsavedMount{"./x", "/app/"})
	if got := list.List(); !slices.Equal(got, want) {
		t.Errorf("mounts = %v, want %v", got, want)
	}
}

func FuzzUnsavedMounts(f *testing.F) {
	f.Add(".:/app\n./conf:/etc/../../conf\n:/\n")
	f.Fuzz(func(t *testing.T, text string) {
		mounts := UnsavedMounts(text).List()

		var again UnsavedMounts
		for _, m := range mounts {
			if !path.IsAbs(m.Target) || path.Clean(m.Target) != m.Target {
				t.Fatalf("target = %q, want a clean absolute path", m.Target)
			}
			again = again.With(m)
		}
		if got := again.List(); !slices.Equal(got, mounts) {
			t.Errorf("mounts = %q after a round trip, want %q", got, mounts)
		}
	})
}
