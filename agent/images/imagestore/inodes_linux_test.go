package imagestore

import (
	"strings"
	"testing"
	"time"

	"orch/scripts/testkit/testutil"
)

func TestLowInodesAreReportedAndStopTransfers(t *testing.T) {
	for _, c := range []struct {
		free, total int
		full        bool
	}{{5, 400, true}, {200, 400, false}, {0, 0, false}} {
		dir := testutil.DiskWithInodes(t, c.free, c.total)
		s := &Store{cfg: Config{DiskSpace: diskSpace, Disks: func() []string { return []string{dir} }}}
		if reason := s.checkDiskSpace(time.Now()); strings.Contains(reason, "inodes free") != c.full {
			t.Errorf("%+v: reason = %q", c, reason)
		}
		if _, _, err := newLayerCache(dir+"/cache").acquire("image", 1, nil); (err != nil) != c.full {
			t.Errorf("%+v: error = %v", c, err)
		}
	}
}
