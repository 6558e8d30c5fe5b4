package restic

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

// noSpace matches the errors of a full disk, and those of MinIO, Ceph and Backblaze for a full bucket.
var noSpace = regexp.MustCompile(`(?i)no space left on device|(disk |bucket )?quota ?exceeded|minimum free (disk|drive) threshold|storage cap exceeded`)

// sftpNoSpace includes the generic failure of a write, which is all that OpenSSH reports for a full disk or quota.
var sftpNoSpace = regexp.MustCompile(`sftp: no space left|Write( \S+)?: sftp: "Failure"`)

// fullReason returns the words with which restic's error output says that the repository is full, or "".
// A full cache or temporary directory does not count.
func (r Repository) fullReason(stderr string) string {
	for line := range strings.Lines(stderr) {
		if sftpNoSpace.MatchString(line) {
			return "the SFTP server cannot write"
		}
		isUpload := !r.Location.IsDirectory() && strings.Contains(line, "PutObject")
		ours := isUpload || strings.Contains(line, r.Location.Address+"/")
		if reason := noSpace.FindString(line); ours && reason != "" {
			return reason
		}
	}
	return ""
}

// removeSnapshotFiles does what `restic forget` does, on a disk that has no room for its lock.
func (r Repository) removeSnapshotFiles(ctx context.Context, ids []string) error {
	ids, err := r.snapshotIDs(ctx, ids) // they may be short
	for _, id := range ids {
		if err := os.Remove(filepath.Join(r.Location.Address, "snapshots", id)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return err
}

// CheckSnapshot reads a snapshot and its directories from the repository itself, not from the cache.
func (r Repository) CheckSnapshot(ctx context.Context, id string) error {
	var out tailBuffer
	err := repeatIfFileMissing(func() error {
		out = tailBuffer{}
		return r.run(ctx, invocation{args: []string{"ls", "--quiet", "--no-lock", "--no-cache", id}, stdout: &out})
	})
	if err == nil && len(out.text) == 0 { // restic 0.14 skips a snapshot that it cannot load
		return errUnreadable
	}
	return err
}

// PruneFull is Prune for a full repository, which has no room to rewrite the packs that are partly used.
func (r Repository) PruneFull(ctx context.Context) error {
	unusedPacks := invocation{args: []string{"prune", "--quiet", "--max-repack-size", "0"}}
	if err := r.runLocking(ctx, unusedPacks); err != nil {
		return err
	}
	if err := r.Prune(ctx); !errors.Is(err, ErrFull) {
		return err
	}
	return r.runLocking(ctx, unusedPacks) // those that the attempt has left
}
