package filecopy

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
	"strings"
	"syscall"

	"orch/agent/lib/disk"
)

// Unpack writes the archive of source to the local path dest, and returns the path of the copy. The archive is not
// trusted. Files belong to this process's user and are never setuid, and each replaces the old one only once it is
// complete. Directories that exist keep their modes.
func Unpack(r io.Reader, source, dest string) (target string, sum Summary, err error) {
	in, top := newReader(r), TopOf(source)

	h, err := in.next()
	if err == io.EOF {
		return "", sum, ErrTruncated
	}
	if err != nil {
		return "", sum, err
	}
	if h.Name != top || (top == contents && !isDir(h)) {
		return "", sum, Errorf("the archive begins with %.200q, and not with %q", h.Name, top)
	}
	if !isCopied(h) || h.Typeflag == tar.TypeLink {
		return "", sum, Errorf("%s is not a file, a directory or a symbolic link", source)
	}

	if target, err = localTarget(h, dest); err != nil {
		return "", sum, err
	}

	u := unpacker{in: in, top: top}
	if isDir(h) {
		err = u.unpackDir(h, target)
	} else {
		err = u.unpackSingle(h, target)
	}
	return target, u.sum, err
}

// localTarget returns the path that the top of the archive gets.
func localTarget(top *tar.Header, dest string) (string, error) {
	found := missing
	info, err := os.Lstat(dest)
	switch {
	case isLocalDir(dest):
		found = directory
	case errors.Is(err, fs.ErrNotExist):
		if parent, _ := filepath.Split(strings.TrimRight(dest, "/")); parent != "" && !isLocalDir(parent) {
			return "", Errorf("the directory %s does not exist: create it first", parent)
		}
	case errors.Is(err, syscall.ENOTDIR):
		found = nonDirectory
	case err != nil:
		return "", err
	case !info.Mode().IsRegular(): // an earlier copy may have made a link that leads anywhere
		return "", Errorf("%s is a link or a special file: name a regular file or a directory, or - for a tar archive", dest)
	default:
		found = nonDirectory
	}

	inside, err := goesInside(kindOf(top.FileInfo().Mode()), dest, found)
	if err != nil || !inside {
		return strings.TrimRight(strings.TrimSuffix(dest, "/."), "/"), err
	}
	return strings.TrimRight(dest, "/") + "/" + top.Name, nil // cleaning would change what ".." after a link means
}

type unpacker struct {
	in   reader
	top  string
	root *os.Root
	sum  Summary
	// open has the new directories above the current entry. They get their modes last, which may forbid writing.
	open []*tar.Header
}

func (u *unpacker) unpackSingle(h *tar.Header, target string) (err error) {
	dir, name := filepath.Split(target)
	if u.root, err = os.OpenRoot(dir + "."); err != nil {
		return err
	}
	defer u.root.Close()

	h.Name = name
	err = u.writeFile(h, func() error {
		if _, err := u.in.next(); err != io.EOF {
			return errors.Join(err, Error("expected the archive to end after its only file"))
		}
		return nil
	})
	if err != nil {
		return err
	}

	return disk.SyncDirIfReadable(u.root.Name())
}

func (u *unpacker) unpackDir(h *tar.Header, target string) error {
	info, err := os.Lstat(target)
	if errors.Is(err, fs.ErrNotExist) {
		h.Name = contents
		u.open = append(u.open, h)
		err = os.Mkdir(target, 0o700)
	} else if err == nil {
		err = checkReplaces(target, directory, kindOf(info.Mode()))
	}
	if err != nil {
		return err
	}

	if u.root, err = os.OpenRoot(target); err != nil {
		return err
	}
	defer u.root.Close()

	if err := errors.Join(u.writeEntries(), u.closeDirsOutside("")); err != nil {
		return err
	}
	return disk.SyncFileSystemOrAll(target)
}

func (u *unpacker) writeEntries() error {
	for {
		h, err := u.in.next()
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}

		if err := rename(h, u.top, contents); err != nil {
			return err
		}
		if err := u.closeDirsOutside(h.Name); err != nil {
			return err
		}

		if isDir(h) {
			err = u.makeDir(h)
		} else {
			err = u.writeFile(h, func() error { return nil })
		}
		if err != nil {
			return fmt.Errorf("%.200q: %w", h.Name, err)
		}
	}
}

// closeDirsOutside completes the open directories that do not contain name. With "", that is all of them.
func (u *unpacker) closeDirsOutside(name string) error {
	for len(u.open) > 0 {
		dir := u.open[len(u.open)-1]
		if name != "" && (dir.Name == contents || strings.HasPrefix(name, dir.Name+"/")) {
			return nil
		}

		u.open = u.open[:len(u.open)-1]
		if err := u.setMetadata(dir.Name, dir); err != nil {
			return err
		}
	}
	return nil
}

func (u *unpacker) setMetadata(name string, h *tar.Header) error {
	return errors.Join(u.root.Chtimes(name, h.ModTime, h.ModTime), u.root.Chmod(name, h.FileInfo().Mode().Perm()))
}

func (u *unpacker) checkReplaces(h *tar.Header, source pathKind) (found bool, err error) {
	info, err := u.root.Lstat(h.Name)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	return true, checkReplaces(filepath.Join(u.root.Name(), h.Name), source, kindOf(info.Mode()))
}

func (u *unpacker) makeDir(h *tar.Header) error {
	if found, err := u.checkReplaces(h, directory); found || err != nil {
		return err
	}
	if err := u.root.Mkdir(h.Name, 0o700); err != nil {
		return err
	}

	u.open = append(u.open, h)
	return nil
}

// writeFile writes a file or a link under a temporary name, and renames it if confirm succeeds.
func (u *unpacker) writeFile(h *tar.Header, confirm func() error) error {
	u.sum.add(h)
	if !isCopied(h) {
		return nil
	}

	replaces, err := u.checkReplaces(h, nonDirectory)
	if err != nil {
		return err
	}

	temporary := path.Join(path.Dir(h.Name), ".orch-cp-"+rand.Text())
	defer u.root.Remove(temporary) // it fails once the file has its name

	switch h.Typeflag {
	case tar.TypeSymlink:
		err = u.root.Symlink(h.Linkname, temporary)
	case tar.TypeLink:
		err = u.root.Link(h.Linkname, temporary)
	default:
		err = u.writeContent(temporary, h, replaces)
	}
	if err != nil {
		return err
	}

	if err := confirm(); err != nil {
		return err
	}
	return u.root.Rename(temporary, h.Name)
}

func (u *unpacker) writeContent(name string, h *tar.Header, replaces bool) error {
	f, err := u.root.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()

	if _, err := io.Copy(f, u.in); err != nil {
		return err
	}
	if err := u.setMetadata(name, h); err != nil {
		return err
	}

	// The new files of a directory are synced together.
	if isOnlyFile := u.sum.Files == 1; replaces || isOnlyFile {
		if err := f.Sync(); err != nil {
			return err
		}
	}
	return f.Close()
}
