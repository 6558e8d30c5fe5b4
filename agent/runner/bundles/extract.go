package bundles

import (
	"archive/tar"
	"bufio"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"
)

// extract unpacks an archive to rootName in dir. Its entries get that time, unless it is zero.
func extract(r io.Reader, dir string, modified time.Time) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()

	x := &extractor{root: root, buffer: make([]byte, copyBufferSize), setsOwners: os.Geteuid() == 0}
	defer x.closeParent()

	var names []string
	err = readEntries(bufio.NewReaderSize(r, copyBufferSize), func(h *tar.Header, content io.Reader) error {
		names = append(names, h.Name)
		return x.add(h, content)
	})
	if err != nil || modified.IsZero() {
		return err
	}

	// Each new entry changes the time of its directory, so the times come last. Root.Chtimes would follow a link.
	at := unix.NsecToTimeval(modified.UnixNano())
	for _, name := range names {
		if err := unix.Lutimes(filepath.Join(dir, name), []unix.Timeval{at, at}); err != nil {
			return fmt.Errorf("set the time of %s: %w", name, err)
		}
	}
	return nil
}

type extractor struct {
	root       *os.Root
	buffer     []byte
	setsOwners bool
	// parent is the directory of the previous entry. A Root would open each part of a name for every operation.
	parent     *os.Root
	parentName string
}

// add leaves the setgid bit to the engine, because orchd's systemd unit forbids it.
func (x *extractor) add(h *tar.Header, content io.Reader) (err error) {
	if err := x.openParent(path.Dir(h.Name)); err != nil {
		return err
	}

	name := path.Base(h.Name)
	mode := h.FileInfo().Mode() & (fs.ModePerm | fs.ModeSticky)
	switch h.Typeflag {
	case tar.TypeSymlink:
		err = x.parent.Symlink(h.Linkname, name)
	case tar.TypeDir:
		err, mode = x.parent.Mkdir(name, 0o700), mode|0o700 // an unprivileged orchd has to fill and remove it
	default:
		return x.createFile(name, h, mode, content)
	}
	if err != nil {
		return err
	}

	if x.setsOwners {
		if err := x.parent.Lchown(name, h.Uid, h.Gid); err != nil {
			return err
		}
	}
	if h.Typeflag == tar.TypeSymlink {
		return nil
	}

	return x.parent.Chmod(name, mode)
}

func (x *extractor) createFile(name string, h *tar.Header, mode fs.FileMode, content io.Reader) error {
	f, err := x.parent.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL|unix.O_NONBLOCK, 0o600) // see OpenRegular
	if err != nil {
		return err
	}

	_, err = io.CopyBuffer(struct{ io.Writer }{f}, content, x.buffer) // File.ReadFrom would allocate a buffer
	if x.setsOwners {
		err = errors.Join(err, f.Chown(h.Uid, h.Gid))
	}
	return errors.Join(err, f.Chmod(mode), f.Close())
}

func (x *extractor) openParent(name string) (err error) {
	if x.parent != nil && name == x.parentName {
		return nil
	}

	x.closeParent()
	x.parentName = name
	x.parent, err = x.root.OpenRoot(name)
	return err
}

func (x *extractor) closeParent() {
	if x.parent != nil {
		x.parent.Close()
	}
}
