package volumedir

import (
	"os"
	"path/filepath"
	"testing"
	"time"
)

func TestFilesOfTheImageAreNoData(t *testing.T) {
	s := Store{Dir: t.TempDir()}
	put := func(name, content string) {
		t.Helper()
		path := filepath.Join(s.Path("db.1"), name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	want := func(when string, hasData bool) {
		t.Helper()
		if got := s.HasData("db.1"); got != hasData {
			t.Errorf("%s: HasData = %t, want %t", when, got, hasData)
		}
	}
	want("without a directory", false)
	put("conf/default", "from the image")
	want("with files of unknown origin", true)
	if err := s.RecordSeed(s.Path("db.1"), s.Path("db.1")); err != nil {
		t.Fatal(err)
	}
	put("mount/point", "")
	want("with the image's files and a mount point", false)
	put("rows", "1")
	want("with a new file", true)
	put("rows", "")
	put("conf/default", "changed")
	want("with a changed file", true)
}

func TestSeedsAndLinksGoWithTheirVolume(t *testing.T) {
	c := newCluster(t)
	s := c.n2 // it does not have the volume data, which exists
	c.write(s.Path("stray.1"), "not in the state")
	wantKept := map[string]bool{"data": true, "stray.1": true, "removed.1": false}
	for _, dir := range []string{seedsDir, bindLinksDir} {
		c.must(os.MkdirAll(filepath.Join(s.Dir, dir), 0o700))
	}
	for key := range wantKept {
		c.must(os.WriteFile(filepath.Join(s.Dir, seedsDir, key), nil, 0o600))
		c.must(os.Symlink(s.Path(key), filepath.Join(s.Dir, bindLinksDir, key)))
	}
	c.must(s.Sweep(c.v, time.Now()))
	for key, want := range wantKept {
		for _, dir := range []string{seedsDir, bindLinksDir} {
			if _, err := os.Lstat(filepath.Join(s.Dir, dir, key)); (err == nil) != want {
				t.Errorf("%s/%s: %v, want kept: %t", dir, key, err, want)
			}
		}
	}
}
