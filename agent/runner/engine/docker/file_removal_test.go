package docker

import (
	"os"
	"path/filepath"
	"testing"
)

func TestDockerRemovesFilesWithoutFollowingLinks(t *testing.T) {
	dockerFixture(t)
	dir, outside := t.TempDir(), t.TempDir()
	kept := filepath.Join(outside, "kept")
	mustAll(t, os.MkdirAll(filepath.Join(dir, "copy", "sub"), 0o700), os.WriteFile(kept, []byte("x"), 0o600),
		os.Symlink(outside, filepath.Join(dir, "copy", "link")), os.Symlink(kept, filepath.Join(dir, "link")))
	mustAll(t, newTestDocker(t).removeEntries(t.Context(), dir))
	mustAll(t, os.Remove(filepath.Join(dir, "copy")), os.Remove(filepath.Join(dir, "link")), os.Remove(dir))
	if content, err := os.ReadFile(kept); string(content) != "x" {
		t.Errorf("the target of a link has %q (%v), want it unchanged", content, err)
	}
}
