// Package bundles packs a directory or file into an archive that is identified by its digest, and
// keeps those archives on the nodes, outside the Raft log.
//
// The same content always has the same digest. An archive holds only directories, regular files and
// symbolic links, and extracting one never writes outside its destination. A node has every bundle
// that a revision refers to, and removes the others after a grace period.
package bundles

import (
	"archive/tar"
	"bytes"
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"
	"syscall"

	"orch/agent/runner/engine"
	"orch/fsm/appspec"
)

// Limits of one bundle. Every node stores it, and unpacks it for its containers.
const (
	MaxSize    = 64 << 20 // bytes of the archive
	MaxEntries = 10_000
)

// Errors about the content of a bundle.
var (
	ErrTooLarge = fmt.Errorf("exceeds the limit of %d MiB or %d files", MaxSize>>20, MaxEntries)
	ErrInvalid  = errors.New("invalid bundle")
)

const copyBufferSize = 64 << 10

// rootName is the first entry of an archive: the directory or file itself.
const rootName = "content"

// Digest returns the digest that identifies an archive.
func Digest(archive []byte) string { return fmt.Sprintf("sha256:%x", sha256.Sum256(archive)) }

// Pack returns the archive of a directory or file, without the paths for which skip is true.
// Sockets, pipes and devices are left out.
func Pack(source string, owners Owners, skip func(path string, e fs.DirEntry) bool) ([]byte, error) {
	resolved, err := filepath.EvalSymlinks(source)
	if err != nil {
		return nil, err
	}

	p := packer{owners: owners, buffer: make([]byte, copyBufferSize)}
	p.tar = tar.NewWriter(&p.archive)

	err = filepath.WalkDir(resolved, func(file string, e fs.DirEntry, err error) error {
		name := strings.TrimPrefix(file, resolved)
		switch {
		case err != nil:
			return err
		case name == "" || !skip(filepath.Join(source, name), e):
			return p.add(path.Join(rootName, name), file, e)
		case e.IsDir():
			return filepath.SkipDir
		}
		return nil
	})
	if err == nil && p.entries == 0 {
		err = fmt.Errorf("%s is neither a directory nor a regular file", source)
	}
	if err = cmp.Or(err, p.tar.Close()); err != nil {
		return nil, err
	}

	if p.archive.Len() > MaxSize {
		return nil, ErrTooLarge
	}

	return p.archive.Bytes(), nil
}

// OpenRegular opens a regular file for reading. It takes fewer system calls than os.Open, which makes every file
// non-blocking and then blocking again.
func OpenRegular(name string) (*os.File, error) {
	return os.OpenFile(name, os.O_RDONLY|syscall.O_NONBLOCK, 0)
}

// PackFile returns the archive of a single file.
func PackFile(content []byte, o engine.Ownership) ([]byte, error) {
	header := &tar.Header{Typeflag: tar.TypeReg, Name: rootName, Size: int64(len(content))}
	setOwnership(header, o)

	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	err := w.WriteHeader(header)
	_, writeErr := w.Write(content)
	if err = errors.Join(err, writeErr, w.Close()); err == nil && archive.Len() > MaxSize {
		err = ErrTooLarge
	}
	return archive.Bytes(), err
}

// EmptyDirectory returns the archive of a directory without entries.
func EmptyDirectory() []byte {
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	w.WriteHeader(&tar.Header{Typeflag: tar.TypeDir, Name: rootName, Mode: 0o755}) // cannot fail
	w.Close()
	return archive.Bytes()
}

type packer struct {
	archive bytes.Buffer
	tar     *tar.Writer
	owners  Owners
	entries int
	buffer  []byte
}

func (p *packer) add(name, file string, e fs.DirEntry) error {
	info, err := e.Info()
	if err != nil {
		return err
	}

	header := &tar.Header{Name: name, Mode: int64(info.Mode().Perm())}
	var content io.Reader = strings.NewReader("")
	switch info.Mode().Type() {
	case fs.ModeDir:
		header.Typeflag = tar.TypeDir
	case fs.ModeSymlink:
		header.Typeflag, header.Mode = tar.TypeSymlink, 0o777
		if header.Linkname, err = os.Readlink(file); err != nil {
			return err
		}
	case 0:
		f, err := OpenRegular(file)
		if err != nil {
			return err
		}
		defer f.Close()
		header.Typeflag = tar.TypeReg
		header.Size = info.Size()
		content = f
	default:
		return nil
	}

	// The user who packs differs between checkouts, and so is recorded only where that decides who can read.
	if stat, ok := info.Sys().(*syscall.Stat_t); ok && engine.IsPrivate(header.Mode) {
		header.Uid, header.Gid = int(stat.Uid), int(stat.Gid)
	}
	if p.owners == KeepOwners {
		o := ForeignOwnership(info)
		if header.Typeflag == tar.TypeSymlink {
			o.Mode = header.Mode
		}
		if o.GID == appspec.NoID { // a checkout may inherit the bit
			o.Mode &^= engine.Setgid
		}
		setOwnership(header, o)
	}

	p.entries++
	if p.entries > MaxEntries || int64(p.archive.Len())+header.Size > MaxSize {
		return ErrTooLarge
	}

	if err := p.tar.WriteHeader(header); err != nil {
		return err
	}

	n, err := io.CopyBuffer(p.tar, io.LimitReader(content, header.Size), p.buffer)
	if err == nil && n < header.Size {
		err = io.ErrUnexpectedEOF
	}
	if err != nil {
		return fmt.Errorf("read %s: %w", file, err)
	}

	return nil
}

// readEntries validates an archive and calls visit for each entry. Each lies in a directory that an
// earlier entry has created, so no name leads through a symbolic link.
func readEntries(r io.Reader, visit func(h *tar.Header, content io.Reader) error) error {
	archive := tar.NewReader(r)
	isDir := map[string]bool{}
	var size int64
	for {
		h, err := archive.Next()
		if err == io.EOF && len(isDir) > 0 {
			return nil
		}
		if err != nil {
			return fmt.Errorf("%w: %w", ErrInvalid, err)
		}

		_, duplicate := isDir[h.Name]
		isRoot := h.Name == rootName && h.Typeflag != tar.TypeSymlink
		isInTree := isRoot || isDir[path.Dir(h.Name)]
		switch {
		case h.Typeflag != tar.TypeDir && h.Typeflag != tar.TypeReg && h.Typeflag != tar.TypeSymlink:
			return fmt.Errorf("%w: %.200q is not a directory, a regular file or a symbolic link", ErrInvalid, h.Name)
		case duplicate || path.Clean(h.Name) != h.Name || !isInTree:
			return fmt.Errorf("%w: %.200q is listed twice, or is not in a directory of the archive", ErrInvalid, h.Name)
		case h.Mode&^allowedModeBits(h) != 0:
			return fmt.Errorf("%w: %.200q has mode %o; at most %o is allowed", ErrInvalid, h.Name, h.Mode,
				allowedModeBits(h))
		case len(isDir) >= MaxEntries || h.Size > MaxSize-size: // a sparse file is larger than its archive
			return ErrTooLarge
		}

		isDir[h.Name], size = h.Typeflag == tar.TypeDir, size+h.Size
		if err := visit(h, archive); err != nil {
			return err
		}
	}
}
