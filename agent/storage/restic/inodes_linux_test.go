package restic

import (
	"os"
	"testing"

	"orch/scripts/testkit/testutil"
)

func TestRestoreNeedsInodes(t *testing.T) {
	for _, c := range []struct {
		free, total int
		full        bool
	}{{5, 400, true}, {200, 400, false}, {0, 0, false}} {
		dir := testutil.DiskWithInodes(t, c.free, c.total)
		f, err := os.Open(dir)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		done := make(chan struct{})
		close(done)
		if err := watchFreeSpace(f, 1, done); (err != nil) != c.full {
			t.Errorf("%+v: error = %v", c, err)
		}
	}
}
