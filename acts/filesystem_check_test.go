package acts

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// TestSQLiteRejectedOnNetworkFileSystem: a new one is refused, one that is there is warned of.
func TestSQLiteRejectedOnNetworkFileSystem(t *testing.T) {
	var logs bytes.Buffer
	log := slog.New(slog.NewTextHandler(&logs, nil))
	if err := checkDataFileSystem(t.TempDir(), log); err != nil || logs.Len() > 0 {
		t.Fatalf("here: %v, %s", err, &logs)
	}
	for _, disk := range []int64{unix.NFS_SUPER_MAGIC, unix.CIFS_SUPER_MAGIC, unix.CEPH_SUPER_MAGIC} {
		if err := checkSQLiteFileSystem("/data", disk, false, log); err == nil || !strings.Contains(err.Error(), `--data "/data"`) || !strings.Contains(err.Error(), "PostgreSQL") {
			t.Errorf("%x: %v", disk, err)
		}
		logs.Reset()
		if err := checkSQLiteFileSystem("/data", disk, true, log); err != nil || !strings.Contains(logs.String(), "would damage it") {
			t.Errorf("%x, and it is there: %v, %s", disk, err, &logs)
		}
	}
	if err := checkDataFileSystem("/nowhere", log); err == nil {
		t.Error("no folder is fine")
	}
}
