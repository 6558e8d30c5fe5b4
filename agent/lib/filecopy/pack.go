package filecopy

import (
	"archive/tar"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
)

// Summary counts what a copy has: files and links, and the bytes in them.
type Summary struct {
	Files int
	Bytes int64
	// Skipped counts sockets, devices and FIFOs.
	Skipped int
}

func (s *Summary) add(h *tar.Header) {
	if !isCopied(h) {
		s.Skipped++
	} else if !isDir(h) {
		s.Files++
		s.Bytes += h.Size
	}
}

// Measure returns what Pack would write for a local path.
func Measure(source string) (sum Summary, err error) {
	err = walk(source, func(_ string, h *tar.Header) error {
		sum.add(h)
		return nil
	})
	if err == nil && sum == (Summary{Skipped: 1}) && !isLocalDir(source) {
		return sum, Errorf("%s is not a file, a directory or a symbolic link", source)
	}
	return sum, err
}

func isLocalDir(name string) bool {
	info, err := os.Stat(name)
	return err == nil && info.IsDir()
}

// Pack writes the archive of a local path. It follows no links, unless source ends with "/" or "/.".
func Pack(w io.Writer, source string) error {
	archive := tar.NewWriter(w)

	err := walk(source, func(file string, h *tar.Header) error {
		if !isCopied(h) {
			return nil
		}
		if err := archive.WriteHeader(h); err != nil || h.Typeflag != tar.TypeReg {
			return err
		}
		return packContent(archive, file, h.Size)
	})
	if err != nil {
		return err
	}

	return archive.Close()
}

func packContent(archive *tar.Writer, file string, size int64) error {
	f, err := os.Open(file)
	if err != nil {
		return err
	}
	defer f.Close()

	n, err := io.Copy(archive, f)
	if errors.Is(err, tar.ErrWriteTooLong) || (err == nil && n != size) {
		return fmt.Errorf("%s changed while it was read: copy it again", file)
	}
	return err
}

// walk visits source and all below it, parents first.
func walk(source string, visit func(file string, h *tar.Header) error) error {
	top := TopOf(source)

	if NamesDirectory(source) {
		resolved, err := filepath.EvalSymlinks(source)
		if err != nil {
			return fmt.Errorf("%s: %w", source, err)
		}
		source = resolved
	}

	return walkFrom(source, top, visit)
}

func walkFrom(file, name string, visit func(file string, h *tar.Header) error) error {
	h, err := headerOf(file, name)
	if err != nil {
		return err
	}
	if err := visit(file, h); err != nil || !isDir(h) {
		return err
	}

	entries, err := os.ReadDir(file)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if err := walkFrom(file+"/"+e.Name(), path.Join(name, e.Name()), visit); err != nil {
			return err
		}
	}
	return nil
}

func headerOf(file, name string) (*tar.Header, error) {
	info, err := os.Lstat(file)
	if err != nil {
		return nil, err
	}

	h := &tar.Header{Name: name, Mode: int64(info.Mode().Perm()), ModTime: info.ModTime(), Format: tar.FormatPAX}
	switch info.Mode().Type() {
	case 0:
		h.Typeflag = tar.TypeReg
		h.Size = info.Size()
	case fs.ModeDir:
		h.Typeflag = tar.TypeDir
	case fs.ModeSymlink:
		h.Typeflag = tar.TypeSymlink
		h.Linkname, err = os.Readlink(file)
	default:
		h.Typeflag = tar.TypeFifo // any type that is not copied
	}
	return h, err
}
