package acts

import (
	"os"
	"path/filepath"
	"testing"

	"orch/scripts/local"
)

// TestPhotosInS3 over a real server: stored, read, removed, swept, and all of the
// contract by two processes.
func TestPhotosInS3(t *testing.T) {
	url, bucketDir := local.S3(t)
	dir := t.TempDir()
	s := newTestService(t, Config{Data: dir, Photos: url})
	keys := testPhotoLifecycle(t, s)
	if _, err := os.Stat(filepath.Join(dir, "photos")); err == nil {
		t.Error("there are photos in the data folder too")
	}
	name, err := s.store.databaseID(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(filepath.Join(bucketDir, name, filepath.FromSlash(keys[0]))); err != nil {
		t.Errorf("it is not the server's: %v", err)
	}
	t.Run("contract", func(t *testing.T) {
		dir := t.TempDir()
		runContract(t, Config{Data: dir, Photos: url}, Config{Data: dir, Photos: url})
	})
}
