// Package whole writes files that are there as a whole or not at all, also when the power fails.
// It imports nothing of ours, so that every room may use it as it may a library.
package whole

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
)

// Write puts a file in the place of what is there; when it returns nil the new one stays. Only
// this user can read it, from its first byte on. A process that is cut off leaves a file
// .NAME-*.tmp beside it.
func Write(path string, content []byte) error {
	dir, name := filepath.Dir(path), filepath.Base(path)
	f, err := os.CreateTemp(dir, "."+name+"-*.tmp") // of mode 0600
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
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer d.Close()
	if err := d.Sync(); !errors.Is(err, syscall.EINVAL) { // which some file systems of a network say of folders
		return err
	}
	return nil
}
