package acts

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// networkFileSystems are the file systems that several machines may have at once, by the magic
// numbers of statfs(2).
var networkFileSystems = map[int64]string{
	unix.NFS_SUPER_MAGIC: "NFS", unix.SMB_SUPER_MAGIC: "SMB", unix.SMB2_SUPER_MAGIC: "SMB", unix.CIFS_SUPER_MAGIC: "SMB", unix.CEPH_SUPER_MAGIC: "CephFS",
	unix.AFS_SUPER_MAGIC: "AFS", unix.OCFS2_SUPER_MAGIC: "OCFS2", 0x01161970: "GFS2", 0x0bd00bd0: "Lustre", unix.V9FS_MAGIC: "9P",
}

// checkDataFileSystem refuses a new SQLite database in a folder that other machines may have too, and
// warns of one that is there: its write-ahead log needs memory that all its readers share
// (https://sqlite.org/wal.html), and two machines would damage it.
func checkDataFileSystem(dir string, log *slog.Logger) error {
	var st unix.Statfs_t
	if err := unix.Statfs(dir, &st); err != nil {
		return fmt.Errorf("look at the disk of %s: %w", dir, err)
	}
	_, err := os.Stat(filepath.Join(dir, "acts.db"))
	return checkSQLiteFileSystem(dir, int64(st.Type)&0xffffffff, err == nil, log)
}

func checkSQLiteFileSystem(dir string, fsType int64, dbExists bool, log *slog.Logger) error {
	kind, shared := networkFileSystems[fsType]
	const advice = "give --data a folder of this machine's own disk, or keep the database in PostgreSQL (--database-file)"
	switch {
	case !shared:
		return nil
	case dbExists:
		log.Warn("the database is on a network file system: containers of two machines would damage it", "data", dir, "disk", kind, "next", advice)
		return nil
	}
	return fmt.Errorf("--data %q is on a network file system (%s), where SQLite can not share a database between machines: %s; photos may be there (--photos)", dir, kind, advice)
}
