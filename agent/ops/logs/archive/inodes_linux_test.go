package archive

import (
	"path/filepath"
	"testing"

	"orch/scripts/testkit/testutil"
)

func TestLogsLeaveTheLastInodesFree(t *testing.T) {
	line := randomLog(0, 1)
	for free, want := range map[int]string{20: "", 500: line} {
		cfg := testConfig(t)
		cfg.Dir = filepath.Join(testutil.DiskWithInodes(t, free, 1000), "logs")
		cfg.diskSpace = diskSpace
		a := Open(cfg)
		keep(a, "web", "a", line)
		a.prune()
		if text, _ := kept(t, a, "web"); text != want {
			t.Errorf("with %d free inodes: kept %q, want %q", free, text, want)
		}
	}
}
