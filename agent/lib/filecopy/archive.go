// Package filecopy copies files through tar archives, by the rules of 'docker cp'. It streams, never takes a
// truncated archive for a whole one, and writes nothing outside the target.
//
// The first entry of an archive is its top: the file or directory that is copied, under its own name, or "." for
// the contents of a directory. All other entries are below it.
package filecopy

import (
	"archive/tar"
	"errors"
	"fmt"
	"io"
	"path"
	"strings"
)

// Error is a copy that cannot be made as it was requested. Its text is a complete message.
type Error string

func (e Error) Error() string { return string(e) }

// Errorf formats an Error.
func Errorf(format string, args ...any) error { return Error(fmt.Sprintf(format, args...)) }

// ErrTruncated means that an archive ends before its end marker.
const ErrTruncated = Error("the archive is incomplete")

const (
	blockSize = 512
	// contents is the top of an archive that has the contents of a directory.
	contents = "."
)

// reader reads the entries of an archive, with clean names that stay within it.
type reader struct {
	archive *tar.Reader
	source  *countingReader
}

func newReader(r io.Reader) reader {
	source := &countingReader{r: r}
	return reader{archive: tar.NewReader(source), source: source}
}

type countingReader struct {
	r io.Reader
	n int64
}

func (c *countingReader) Read(p []byte) (int, error) {
	n, err := c.r.Read(p)
	c.n += int64(n)
	return n, err
}

// Read reads the content of the current entry.
func (r reader) Read(p []byte) (int, error) {
	n, err := r.archive.Read(p)
	return n, asTruncated(err)
}

func asTruncated(err error) error {
	if err == io.ErrUnexpectedEOF {
		return ErrTruncated
	}
	return err
}

// next returns the next entry, or io.EOF once the end marker and the rest of the stream have been read.
func (r reader) next() (*tar.Header, error) {
	for {
		if _, err := io.Copy(io.Discard, r); err != nil {
			return nil, err
		}
		entryEnd := (r.source.n + blockSize - 1) / blockSize * blockSize

		h, err := r.archive.Next()
		if err == io.EOF {
			return nil, r.checkEnd(entryEnd)
		}
		if errors.Is(err, tar.ErrHeader) {
			return nil, Errorf("expected an uncompressed tar archive: %v", err)
		}
		if err != nil {
			return nil, asTruncated(err)
		}

		if h.Typeflag != tar.TypeXGlobalHeader {
			return h, cleanNames(h)
		}
	}
}

// checkEnd is needed because package tar accepts a stream that ends after any entry.
func (r reader) checkEnd(entryEnd int64) error {
	hasMarker := r.source.n >= entryEnd+2*blockSize

	if _, err := io.Copy(io.Discard, r.source); err != nil { // the sender's own error comes last
		return err
	}
	if !hasMarker {
		return ErrTruncated
	}
	return io.EOF
}

func cleanNames(h *tar.Header) (err error) {
	if h.Typeflag == tar.TypeGNUSparse { // the reader fills the holes
		h.Typeflag = tar.TypeReg
	}
	if h.Typeflag == tar.TypeLink {
		if h.Linkname, err = cleanName(h.Linkname); err != nil {
			return err
		}
	}

	h.Name, err = cleanName(h.Name)
	return err
}

// cleanName drops leading slashes, as tar does.
func cleanName(name string) (string, error) {
	clean := path.Clean(strings.TrimLeft(name, "/"))
	if clean == ".." || strings.HasPrefix(clean, "../") {
		return "", Errorf("the archive has the entry %.200q, which is outside the target", name)
	}
	return clean, nil
}

// rename moves an entry from below one top to below another.
func rename(h *tar.Header, from, to string) (err error) {
	if h.Typeflag == tar.TypeLink {
		if h.Linkname, err = renamePath(h.Linkname, from, to); err != nil {
			return err
		}
	}

	h.Name, err = renamePath(h.Name, from, to)
	return err
}

func renamePath(name, from, to string) (string, error) {
	if from == contents {
		return path.Join(to, name), nil
	}
	if name != from && !strings.HasPrefix(name, from+"/") {
		return "", Errorf("the archive has the entry %.200q, which is outside %q", name, from)
	}
	return path.Join(to, name[len(from):]), nil
}

func isDir(h *tar.Header) bool { return h.Typeflag == tar.TypeDir }

// isCopied is false for devices and FIFOs, which hold no data.
func isCopied(h *tar.Header) bool {
	switch h.Typeflag {
	case tar.TypeReg, tar.TypeDir, tar.TypeSymlink, tar.TypeLink:
		return true
	}
	return false
}

// Relay copies an archive to w, and gives it another top. It writes the end marker only if the archive has one.
func Relay(w io.Writer, r io.Reader, top string) error {
	in, out := newReader(r), tar.NewWriter(w)

	for oldTop := ""; ; {
		h, err := in.next()
		if err == io.EOF && oldTop == "" {
			return ErrTruncated
		}
		if err == io.EOF {
			return out.Close()
		}
		if err != nil {
			return err
		}

		if oldTop == "" {
			oldTop = h.Name
		}
		if err := rename(h, oldTop, top); err != nil {
			return err
		}
		if isDir(h) {
			h.Name += "/"
		}

		h.Format = tar.FormatPAX // the new name may be too long for the old format
		if err := out.WriteHeader(h); err != nil {
			return err
		}
		if _, err := io.Copy(out, in); err != nil {
			return err
		}
	}
}
