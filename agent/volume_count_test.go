package agent

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// Only the count at the stop tells such a copy from the directory that was served last.
func TestCopyFromBeforeACleanStopIsOutdated(t *testing.T) {
	n := startCluster(t, "n1")[0]
	n.importOneFile("db")
	path := filepath.Join(n.cfg.VolumeDir, ".markers", "db")
	var copied []byte
	n.waitFor("the first count", func(context.Context) (err error) {
		copied, err = os.ReadFile(path)
		if !strings.Contains(string(copied), `"number":1`) {
			return fmt.Errorf("marker = %q, %v", copied, err)
		}
		return nil
	})
	n.stop()
	if err := os.WriteFile(path, copied, 0o600); err != nil {
		t.Fatal(err)
	}
	n.start()
	n.waitFor("the status names the volume and the ways out", func(ctx context.Context) error {
		status, err := n.Status(ctx)
		found := findImpairment(status, "volume")
		if !strings.Contains(found.Meaning, "orchctl volume accept db") {
			return fmt.Errorf("impairment = %+v, %v", found, err)
		}
		return nil
	})
}
