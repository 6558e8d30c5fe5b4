package testutil

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

// LargestFile returns the largest of the files that match a pattern.
func LargestFile(t testing.TB, pattern string) (largest string) {
	t.Helper()
	paths, err := filepath.Glob(pattern)
	var size int64
	for _, path := range paths {
		if info, err := os.Stat(path); err == nil && info.Size() > size {
			largest, size = path, info.Size()
		}
	}
	if largest == "" {
		t.Fatalf("no file matches %s: %v", pattern, err)
	}
	return largest
}

// FlipBit changes one bit of a file, which may be read-only.
func FlipBit(t testing.TB, path string, offset int) {
	t.Helper()
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	data[offset] ^= 1
	if err := errors.Join(os.Chmod(path, 0o600), os.WriteFile(path, data, 0o600)); err != nil {
		t.Fatal(err)
	}
}
