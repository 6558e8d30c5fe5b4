package archive

import (
	"testing"

	"orch/scripts/testutil"
)

func TestKeptLogsNeedInodes(t *testing.T) {
	for _, c := range []struct {
		free, total int
		full        bool
	}{{5, 400, true}, {200, 400, false}, {0, 0, false}} {
		dir := testutil.DiskWithInodes(t, c.free, c.total)
		if free, _ := diskSpace(dir); (free == 0) != c.full {
			t.Errorf("%+v: %d bytes are usable", c, free)
		}
	}
}
