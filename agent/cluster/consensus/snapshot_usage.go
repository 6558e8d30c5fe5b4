package consensus

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
)

// snapshotUsage returns the number and total size of the snapshots in a data directory, including
// unfinished ones.
func snapshotUsage(dir string) (count int, size int64) {
	root := filepath.Join(dir, snapshotDir)
	entries, err := os.ReadDir(root)
	if err != nil {
		return 0, 0
	}

	for _, e := range entries {
		if e.IsDir() {
			count++
		}
	}

	// Files that are deleted during the walk are not counted.
	filepath.WalkDir(root, func(_ string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() {
			return nil
		}

		info, err := d.Info()
		if err == nil {
			size += info.Size()
		} else if !errors.Is(err, fs.ErrNotExist) {
			return err
		}

		return nil
	})

	return count, size
}
