package volumedir

import (
	"testing"

	"orch/scripts/testkit/testutil"
)

func TestRoomNeedsInodes(t *testing.T) {
	for _, c := range []struct {
		free, total int
		full        bool
	}{{5, 400, true}, {200, 400, false}, {0, 0, false}} {
		dir := testutil.DiskWithInodes(t, c.free, c.total)
		if room, err := (Store{Dir: dir}).Room(); err != nil || (room == 0) != c.full {
			t.Errorf("%+v: room = %d, %v", c, room, err)
		}
	}
}
