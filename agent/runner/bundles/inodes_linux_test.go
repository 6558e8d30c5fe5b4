package bundles

import (
	"testing"

	"orch/scripts/testkit/testutil"
)

func TestBundlesNeedInodes(t *testing.T) {
	for _, c := range []struct {
		free, total int
		full        bool
	}{{5, 400, true}, {200, 400, false}, {0, 0, false}} {
		dir := testutil.DiskWithInodes(t, c.free, c.total)
		if err := checkFreeSpace(dir, 1); (err != nil) != c.full {
			t.Errorf("%+v: error = %v", c, err)
		}
	}
}
