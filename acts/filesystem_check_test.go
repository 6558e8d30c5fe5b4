package acts

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// TestNoDatabaseOnANetworkDisk: a new one is refused, one that is there is warned of.
func TestNoDatabaseOnANetworkDisk(t *testing.T) {
	var said bytes.Buffer
	log := slog.New(slog.NewTextHandler(&said, nil))
	if err := checkDataFileSystem(t.TempDir(), log); err != nil || said.Len() > 0 {
		t.Fatalf("here: %v, %s", err, &said)
	}
	for _, disk := range []int64{unix.NFS_SUPER_MAGIC, unix.CIFS_SUPER_MAGIC, unix.CEPH_SUPER_MAGIC} {
		if err := checkSQLiteFileSystem("/data", disk, false, log); err == nil || !strings.Contains(err.Error(), `--data "/data"`) || !strings.Contains(err.Error(), "PostgreSQL") {
			t.Errorf("%x: %v", disk, err)
		}
		said.Reset()
		if err := checkSQLiteFileSystem("/data", disk, true, log); err != nil || !strings.Contains(said.String(), "would damage it") {
			t.Errorf("%x, and it is there: %v, %s", disk, err, &said)
		}
	}
	if err := checkDataFileSystem("/nowhere", log); err == nil {
		t.Error("no folder is fine")
	}
}
