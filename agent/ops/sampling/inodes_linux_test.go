package sampling

import (
	"testing"
	"time"

	"orch/scripts/testkit/testutil"
)

func TestDiskWarningCountsInodes(t *testing.T) {
	for _, c := range []struct {
		free, total int
		full        bool
	}{{5, 400, true}, {200, 400, false}, {0, 0, false}} {
		dir := testutil.DiskWithInodes(t, c.free, c.total)
		checker := &DiskChecker{DataDir: dir, VolumeDir: dir, readDisk: readDiskUsage}
		if got := checker.check(t.Context()); len(got) > 0 {
			t.Errorf("%+v: warnings = %+v, want none without growth", c, got)
		}
		checker.history[0].At = time.Now().Add(-time.Hour)
		checker.history[0].Inodes[dir] /= 2
		if got := checker.check(t.Context()); (len(got) == 1) != c.full {
			t.Errorf("%+v: warnings = %+v after the files have doubled", c, got)
		}
	}
}
