package acts

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"orch/agent/lib/disk"
)

// networkFileSystems are the file systems that several hosts can mount at once, by their statfs(2)
// magic numbers.
var networkFileSystems = map[int64]string{
	unix.NFS_SUPER_MAGIC:   "NFS",
	unix.SMB_SUPER_MAGIC:   "SMB",
	unix.SMB2_SUPER_MAGIC:  "SMB",
	unix.CIFS_SUPER_MAGIC:  "SMB",
	unix.CEPH_SUPER_MAGIC:  "CephFS",
	unix.AFS_SUPER_MAGIC:   "AFS",
	unix.OCFS2_SUPER_MAGIC: "OCFS2",
	0x01161970:             "GFS2",
	0x0bd00bd0:             "Lustre",
	unix.V9FS_MAGIC:        "9P",
}

// checkDataFileSystem refuses to create a SQLite database on a network file system, and warns if
// one already exists there. The write-ahead log needs memory that all readers share
// (https://sqlite.org/wal.html), so access from two hosts would corrupt the database.
func checkDataFileSystem(dir string, log *slog.Logger) error {
	fs, err := disk.Stat(dir)
	if err != nil {
		return fmt.Errorf("check the file system of %s: %w", dir, err)
	}
	_, err = os.Stat(filepath.Join(dir, "acts.db"))
	return checkSQLiteFileSystem(dir, int64(fs.Type), err == nil, log)
}

func checkSQLiteFileSystem(dir string, fsType int64, dbExists bool, log *slog.Logger) error {
	kind, shared := networkFileSystems[fsType]
	const advice = "set --data to a directory on a local disk, or use PostgreSQL (--database-file)"
	switch {
	case !shared:
		return nil
	case dbExists:
		log.Warn("database is on a network file system; access from two hosts would corrupt it", "data", dir, "disk", kind, "next", advice)
		return nil
	}
	return fmt.Errorf("--data %q is on a network file system (%s), where SQLite cannot share a database between hosts: %s; photos can be stored there with --photos", dir, kind, advice)
}
