package acts

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// TestSQLiteRejectedOnNetworkFileSystem checks that a new database is rejected, and that an
// existing one causes a warning.
func TestSQLiteRejectedOnNetworkFileSystem(t *testing.T) {
	var logs bytes.Buffer
	log := slog.New(slog.NewTextHandler(&logs, nil))
	if err := checkDataFileSystem(t.TempDir(), log); err != nil || logs.Len() > 0 {
		t.Fatalf("local disk: error %v, log %s; want neither", err, &logs)
	}
	for _, disk := range []int64{unix.NFS_SUPER_MAGIC, unix.CIFS_SUPER_MAGIC, unix.CEPH_SUPER_MAGIC} {
		if err := checkSQLiteFileSystem("/data", disk, false, log); err == nil || !strings.Contains(err.Error(), `--data "/data"`) ||
			!strings.Contains(err.Error(), "PostgreSQL") {
			t.Errorf("%x: %v", disk, err)
		}
		logs.Reset()
		if err := checkSQLiteFileSystem("/data", disk, true, log); err != nil || !strings.Contains(logs.String(), "would corrupt it") {
			t.Errorf("%x with an existing database: error %v, log %s; want only a warning", disk, err, &logs)
		}
	}
	if err := checkDataFileSystem("/nowhere", log); err == nil {
		t.Error("a missing directory was accepted")
	}
}
