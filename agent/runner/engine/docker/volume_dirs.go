package docker

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// errOccupied means that the path for a new directory is already in use.
var errOccupied = errors.New("the destination already has data")

func isMissing(name string) bool {
	_, err := os.Lstat(name)
	return errors.Is(err, fs.ErrNotExist)
}

// restrictToOwner removes all permissions on dir for other users of the host. Volumes have the modes
// of their images, so this directory is what protects them.
func restrictToOwner(dir string) error {
	info, err := os.Stat(dir)
	switch {
	case err != nil:
		return err
	case info.Mode().Perm()&0o077 == 0:
		return nil
	case info.Mode()&fs.ModeSticky != 0:
		return fmt.Errorf("%s is shared with other users", dir)
	}
	return os.Chmod(dir, 0o700)
}

// renameNew renames a directory, and returns errOccupied if anything exists at the new name.
func renameNew(from, to string) error {
	err := renameNoReplace(from, to)
	if errors.Is(err, unix.EINVAL) { // NFS lacks the flag; os.Rename refuses an existing directory
		err = os.Rename(from, to)
	}
	if errors.Is(err, fs.ErrExist) {
		return errOccupied
	}
	return err
}

// missingDirPolicy is what openBelow does about a directory that does not exist.
type missingDirPolicy int

const (
	failIfMissing missingDirPolicy = iota
	createIfMissing
)

// openBelow opens a directory in a volume without following any symlink in subpath.
func openBelow(volume, subpath string, policy missingDirPolicy) (*os.File, error) {
	const flags = unix.O_RDONLY | unix.O_DIRECTORY | unix.O_CLOEXEC
	fd, err := unix.Open(volume, flags, 0)
	if err != nil {
		return nil, &fs.PathError{Op: "open", Path: volume, Err: err}
	}

	for name := range strings.SplitSeq(subpath, "/") {
		parent := fd
		if policy == createIfMissing {
			_ = unix.Mkdirat(parent, name, 0o755) // if it is still missing, Openat fails
		}

		fd, err = unix.Openat(parent, name, flags|unix.O_NOFOLLOW, 0)
		unix.Close(parent)
		if errors.Is(err, unix.ENOTDIR) || errors.Is(err, unix.ELOOP) {
			return nil, errOccupied
		}
		if err != nil {
			return nil, &fs.PathError{Op: "open", Path: filepath.Join(volume, subpath), Err: err}
		}
	}

	return os.NewFile(uintptr(fd), filepath.Join(volume, subpath)), nil
}

// renameBelow moves the directory from to subpath in a volume, replacing at most an empty
// directory. It returns errOccupied if anything else is there, or if the path contains a symlink.
func renameBelow(from, volume, subpath string) error {
	parent, err := openBelow(volume, path.Dir(subpath), createIfMissing)
	if err != nil {
		return err
	}
	defer parent.Close()
	switch err := unix.Renameat(unix.AT_FDCWD, from, int(parent.Fd()), path.Base(subpath)); {
	case errors.Is(err, fs.ErrExist), errors.Is(err, unix.ENOTDIR):
		return errOccupied
	case err != nil:
		return &os.LinkError{Op: "rename", Old: from, New: filepath.Join(volume, subpath), Err: err}
	}
	return nil
}

// dirState is what a path in a volume holds.
type dirState int

const (
	dirUnreadable dirState = iota // unknown
	dirOccupied                   // data, a file or a link
	dirMissing                    // nothing
	dirMountPoint                 // an empty directory owned by root with mode 0755, as Docker leaves it
	dirEmpty                      // any other empty directory
)

func stateBelow(volume, subpath string) dirState {
	dir, err := openBelow(volume, subpath, failIfMissing)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return dirMissing
	case errors.Is(err, errOccupied):
		return dirOccupied
	case err != nil:
		return dirUnreadable
	}
	defer dir.Close()

	if _, err := dir.Readdirnames(1); err == nil {
		return dirOccupied
	} else if !errors.Is(err, io.EOF) {
		return dirUnreadable
	}

	if info, err := dir.Stat(); err == nil && info.Mode() == fs.ModeDir|0o755 && info.Sys().(*syscall.Stat_t).Uid == 0 {
		return dirMountPoint
	}

	return dirEmpty
}
