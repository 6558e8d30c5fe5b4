package volume

import (
	"archive/tar"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"orch/agent/lib/disk"
)

// unpacker writes each top-level entry under a temporary name, until the archive is complete.
type unpacker struct {
	root      *os.Root
	temporary map[string]string // by top-level name
	isDir     map[string]bool   // the directories that it has made, which are the only valid parents
	dirs      []*tar.Header     // their metadata are set last, because they may forbid writing
}

// unpackInto creates dir if need be, and unpacks the archive that download writes, which must have exactly
// these top-level names. Files, directories and links keep their modes and times, and for root their owners.
func unpackInto(dir string, names []string, download func(io.Writer) error) (err error) {
	if err := os.MkdirAll(dir, 0o777); err != nil {
		return err
	}

	u := unpacker{temporary: map[string]string{}, isDir: map[string]bool{".": true}}
	if u.root, err = os.OpenRoot(dir); err != nil {
		return err
	}
	defer u.root.Close()

	if err := u.checkFree(names); err != nil {
		return err
	}

	for _, name := range names {
		u.temporary[name] = ".orch-restore-" + rand.Text()
		defer func() { err = errors.Join(err, u.root.RemoveAll(u.temporary[name])) }()
	}

	r, w := io.Pipe()
	defer r.Close()

	go func() { w.CloseWithError(download(w)) }()
	if err := u.readArchive(r); err != nil {
		return err
	}

	return u.finish(names)
}

func (u *unpacker) checkFree(names []string) error {
	for _, name := range names {
		if _, err := u.root.Lstat(name); err == nil {
			return fmt.Errorf("%s exists: move it away, or choose another directory", filepath.Join(u.root.Name(), name))
		} else if !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

func (u *unpacker) readArchive(r io.Reader) error {
	for archive := tar.NewReader(r); ; {
		h, err := archive.Next()
		if err == io.EOF { // the download's own error comes last
			_, err = io.Copy(io.Discard, r)
			return err
		}
		if err != nil {
			return err
		}
		name := h.Name
		if err := u.writeEntry(h, archive); err != nil {
			return fmt.Errorf("%.300q: %w", name, err)
		}
	}
}

// stagedPath returns where an entry is written, relative to the root.
func (u *unpacker) stagedPath(name string) (string, error) {
	top, rest, _ := strings.Cut(path.Clean(name), "/")
	staged := path.Join(u.temporary[top], rest)
	if u.temporary[top] == "" || !u.isDir[path.Dir(staged)] {
		return "", errors.New("the entry is outside the requested directories")
	}
	return staged, nil
}

func (u *unpacker) writeEntry(h *tar.Header, content io.Reader) (err error) {
	if h.Name, err = u.stagedPath(h.Name); err != nil {
		return err
	}

	switch h.Typeflag {
	case tar.TypeDir:
		u.isDir[h.Name], u.dirs = true, append(u.dirs, h)
		return u.root.Mkdir(h.Name, 0o700)
	case tar.TypeLink:
		target, err := u.stagedPath(h.Linkname)
		if err != nil {
			return err
		}
		return u.root.Link(target, h.Name)
	case tar.TypeSymlink:
		err = u.root.Symlink(h.Linkname, h.Name)
	case tar.TypeReg:
		var f *os.File
		if f, err = u.root.OpenFile(h.Name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600); err == nil {
			_, err = io.Copy(f, content)
			err = errors.Join(err, f.Close())
		}
	default: // a FIFO has no data
		return nil
	}
	if err != nil {
		return err
	}

	return u.setMetadata(h)
}

func (u *unpacker) setMetadata(h *tar.Header) error {
	mode := h.FileInfo().Mode()
	if os.Geteuid() != 0 {
		mode &^= fs.ModeSetuid | fs.ModeSetgid // the program would run as this user instead of its owner
	} else if err := u.root.Lchown(h.Name, h.Uid, h.Gid); err != nil {
		return err
	}
	if h.Typeflag == tar.TypeSymlink { // os.Root would set the time of its target
		at := unix.NsecToTimeval(h.ModTime.UnixNano())
		return unix.Lutimes(filepath.Join(u.root.Name(), h.Name), []unix.Timeval{at, at})
	}
	return errors.Join(u.root.Chtimes(h.Name, h.ModTime, h.ModTime), u.root.Chmod(h.Name, mode))
}

// finish gives the entries their real names.
func (u *unpacker) finish(names []string) error {
	for _, name := range names {
		if _, err := u.root.Lstat(u.temporary[name]); err != nil {
			return fmt.Errorf("%q is not a file, a directory or a symbolic link", name)
		}
	}

	if err := u.checkFree(names); err != nil { // the download may have taken long
		return err
	}

	for _, h := range slices.Backward(u.dirs) {
		if err := u.setMetadata(h); err != nil {
			return err
		}
	}

	if err := disk.SyncFileSystem(u.root.Name()); err != nil {
		return err
	}

	for _, name := range names {
		if err := u.root.Rename(u.temporary[name], name); err != nil {
			return err
		}
	}

	return disk.SyncDirIfReadable(u.root.Name())
}
