package restic

import (
	"os"
	"path/filepath"
	"testing"
	"time"
)

func TestBackupWorksAfterAPowerCutHasDamagedTheCache(t *testing.T) {
	r := newRepository(t)
	dir := newVolume(t)
	_, err := r.Backup(t.Context(), dir, Snapshot{Key: "db", At: time.Now()})
	must(t, err)

	cached, err := filepath.Glob(filepath.Join(r.StateDir, cacheName, "*/*/*/*"))
	if len(cached) == 0 {
		t.Fatalf("restic has cached nothing (%v)", err)
	}
	for _, path := range cached {
		info, err := os.Stat(path)
		must(t, err)
		must(t, os.WriteFile(path, make([]byte, info.Size()), 0o600))
	}
	must(t, os.WriteFile(filepath.Join(r.StateDir, cacheBootFile), []byte("earlier"), 0o600))

	_, err = r.Backup(t.Context(), dir, Snapshot{Key: "db", At: time.Now()})
	must(t, err)
}
