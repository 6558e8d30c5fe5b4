package acts

import (
	"os"
	"path/filepath"
	"testing"

	"orch/scripts/testkit/testutil"
)

// TestPhotosInS3 runs the photo lifecycle and the contract, with two processes, against a real S3
// server.
func TestPhotosInS3(t *testing.T) {
	url, bucketDir := testutil.S3(t)
	dir := t.TempDir()
	s := newTestService(t, Config{Data: dir, Photos: url})
	keys := testPhotoLifecycle(t, s)
	if _, err := os.Stat(filepath.Join(dir, "photos")); err == nil {
		t.Error("the data directory has a photos directory, want none")
	}
	name, err := s.store.databaseID(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(filepath.Join(bucketDir, name, filepath.FromSlash(keys[0]))); err != nil {
		t.Errorf("the photo is not on the S3 server: %v", err)
	}
	t.Run("contract", func(t *testing.T) {
		dir := t.TempDir()
		runContract(t, Config{Data: dir, Photos: url}, Config{Data: dir, Photos: url})
	})
}
