package process

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestRotatedLogBeginsWithAWholeLine(t *testing.T) {
	for size, want := range map[int64]string{8: "three\n", 10: "two\nthree\n", 3: ""} {
		path := filepath.Join(t.TempDir(), "log")
		err := errors.Join(os.WriteFile(path, []byte("one\ntwo\nthree\n"), 0o600), rotateLog(path, size, 2))
		if err != nil {
			t.Fatal(err)
		}
		if got, err := os.ReadFile(path + ".1"); err != nil || string(got) != want {
			t.Errorf("the last %d bytes = %q, %v; want %q", size, got, err, want)
		}
	}
}
