package docker

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"
)

func TestLayersAreUnpackedOnDisk(t *testing.T) {
	cache, chosen := t.TempDir(), t.TempDir()
	for want, c := range map[string]struct{ cache, temp string }{
		cache: {cache, ""}, chosen: {cache, chosen}, "/var/tmp": {cache + "/missing", ""},
	} {
		t.Setenv("XDG_CACHE_HOME", c.cache)
		t.Setenv("TMPDIR", c.temp)

		dir, err := createLayerDir()
		if err != nil || filepath.Dir(dir) != want {
			t.Errorf("%+v: directory = %q, %v; want one in %s", c, dir, err, want)
		}
		os.Remove(dir)
	}
}

func TestOnlyAbandonedLayersAreRemoved(t *testing.T) {
	t.Chdir(t.TempDir())
	now := time.Now()
	old := now.Add(-2 * abandonedAfter)
	for name, at := range map[string]time.Time{layerDirPrefix + "1": old, layerDirPrefix + "2": now, "other": old} {
		if err := errors.Join(os.Mkdir(name, 0o700), os.Chtimes(name, at, at)); err != nil {
			t.Fatal(err)
		}
	}

	removeAbandoned(".")
	if left, _ := filepath.Glob("*"); len(left) != 2 || left[0] != layerDirPrefix+"2" {
		t.Errorf("left = %q, want the running push and the other program's directory", left)
	}
}
