package restic

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"orch/agent/lib/disk"
)

const (
	// scratchSuffix names the directory in which Restore works, and targetDir is restic's target in it.
	scratchSuffix = ".restoring"
	targetDir     = "files"
	// spaceInterval is the time between two checks of the free space during a restore.
	spaceInterval = 100 * time.Millisecond
)

// Restore creates dir as the top directory of a backup, and syncs it. dir must be missing or empty,
// and is unchanged if restic fails. Restore stops if fewer than minFree bytes are left on the disk.
func (r Repository) Restore(ctx context.Context, s Snapshot, dir string, minFree int64) (err error) {
	if !isMissingOrEmpty(dir) {
		return fmt.Errorf("cannot restore into %s: it is not an empty directory", dir)
	}
	if err := repeatIfFileMissing(func() error { return r.checkEntries(ctx, s) }); err != nil {
		return err
	}
	// restic would keep what an interrupted restore has left.
	path := dir + scratchSuffix
	if err := errors.Join(os.RemoveAll(path), os.MkdirAll(path, 0o700)); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(path)) }()
	scratch, err := os.Open(path)
	if err != nil {
		return err
	}
	defer scratch.Close()

	g, restoring := errgroup.WithContext(ctx)
	done := make(chan struct{})
	g.Go(func() error { return watchFreeSpace(scratch, minFree, done) })
	g.Go(func() error {
		defer close(done)
		if handled, err := r.restoreInHelper(restoring, s.ID, scratch); handled {
			return err
		}
		return r.restoreInto(restoring, s.ID, path)
	})
	if err := g.Wait(); err != nil {
		return err
	}
	// os.Rename does not replace an empty directory.
	if err := unix.Rename(filepath.Join(path, targetDir, s.Key), dir); err != nil {
		return fmt.Errorf("move the restored directory to %s: %w", dir, err)
	}
	return disk.SyncFileSystemFD(int(scratch.Fd()))
}

func watchFreeSpace(dir *os.File, minFree int64, done <-chan struct{}) error {
	tick := time.NewTicker(spaceInterval)
	defer tick.Stop()
	for {
		if fs, err := disk.StatFD(int(dir.Fd())); err == nil && fs.Available < minFree {
			return fmt.Errorf("not enough free space: the restore would leave less than %d MiB on the disk", minFree>>20)
		}
		if err := disk.CheckInodes(dir.Name()); err != nil {
			return err
		}
		select {
		case <-done:
			return nil
		case <-tick.C:
		}
	}
}

func (r Repository) restoreInto(ctx context.Context, id, scratch string) error {
	version, err := Installed(ctx)
	if err != nil {
		return err
	}

	target := filepath.Join(scratch, targetDir)
	args := []string{"restore", id, "--quiet", "--target", target}
	if version.atLeast(15) {
		args = append(args, "--sparse")
	}

	err = repeatIfFileMissing(func() error {
		if err := os.RemoveAll(target); err != nil {
			return err
		}

		// The lock keeps a prune from failing this restore. But a lock that a lost node has left, or a
		// full repository, must not prevent it, and restic verifies all that it reads. So if restic did
		// not get as far as creating the target, it runs again without a lock.
		err := r.run(ctx, invocation{args: args})
		if _, statErr := os.Stat(target); err != nil && statErr != nil && ctx.Err() == nil {
			err = r.run(ctx, invocation{args: append(args, "--no-lock")})
		}

		return err
	})

	r.removeOwnStaleLocks(ctx)
	return err
}

func isMissingOrEmpty(dir string) bool {
	entries, err := os.ReadDir(dir)
	return len(entries) == 0 && (err == nil || errors.Is(err, fs.ErrNotExist))
}

// checkEntries refuses a snapshot that Backup cannot have made of a volume, because anyone with the
// password can add one, and restic would create its device nodes.
func (r Repository) checkEntries(ctx context.Context, s Snapshot) error {
	hasTop := false
	err := r.forEachNode(ctx, func(node treeNode) error {
		if node.Type == "dev" || node.Type == "chardev" {
			return fmt.Errorf("backup %.8s contains the device node %.200q, so orch did not make it; restore it with restic", s.ID, node.Path)
		}
		if node.Type == "dir" && node.Path == "/"+s.Key {
			hasTop = true
		}
		return nil
	}, s.ID)
	if err == nil && !hasTop {
		return fmt.Errorf("backup %.8s has no directory /%s; restore it with restic", s.ID, s.Key)
	}
	return err
}
