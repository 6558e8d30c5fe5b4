package pki

import (
	"errors"
	"fmt"
	"os"
	"syscall"
)

var (
	// ErrPermissions means that other users have access to a private file.
	ErrPermissions = errors.New("is accessible to other users")
	// ErrOwner means that a private file belongs to another user, who could replace it.
	ErrOwner = errors.New("belongs to another user")
)

// CheckPrivate returns an error if other users have access to the file or directory.
func CheckPrivate(path string) error {
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	want := os.FileMode(0o600)
	if info.IsDir() {
		want = 0o700
	}
	if info.Mode().Perm()&^want != 0 {
		return fmt.Errorf("%s has mode %04o and %w: run 'chmod %04o %s'", path, info.Mode().Perm(), ErrPermissions, want, path)
	}
	return nil
}

// CheckOwner returns an error if the file or directory belongs to another user, who could change
// its mode and replace its contents. Root can do that anyway, so it is an acceptable owner.
func CheckOwner(path string) error {
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	owner, uid := info.Sys().(*syscall.Stat_t).Uid, os.Geteuid() // always this type on Linux
	if owner == 0 || int(owner) == uid {
		return nil
	}
	chownArgs := path
	if info.IsDir() {
		chownArgs += " " + path + "/*"
	}
	return fmt.Errorf("%s %w (uid %d), who could replace its contents: run 'chown %d %s', or run this command as that user",
		path, ErrOwner, owner, uid, chownArgs)
}
