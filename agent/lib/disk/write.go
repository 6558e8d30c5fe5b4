package disk

import (
	"errors"
	"os"
	"path/filepath"
)

// WriteAtomically atomically replaces the file at path. When it returns nil, the new content is durable.
// The file is never readable by other users. An interrupted process leaves a file .NAME-*.tmp in
// the same directory.
func WriteAtomically(path string, content []byte) error {
	dir, name := filepath.Dir(path), filepath.Base(path)
	f, err := os.CreateTemp(dir, "."+name+"-*.tmp") // creates the file with mode 0600
	if err != nil {
		return err
	}

	_, err = f.Write(content)
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err == nil {
		err = os.Rename(f.Name(), path)
	}
	if err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}

	return SyncDir(dir)
}
