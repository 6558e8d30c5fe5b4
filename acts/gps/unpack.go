package gps

import (
	"archive/zip"
	"bytes"
	"compress/bzip2"
	"compress/gzip"
	"compress/zlib"
	"encoding/base64"
	"io"
)

const (
	maxNesting = 4
	// partCost is charged to the budget for each packed part, which limits their number.
	partCost = 4 << 10
)

// opaqueFormats compress or encode their metadata in ways that this package cannot read:
// xz, 7-Zip, RAR, Zstandard, FLIF, DjVu and MIE.
var opaqueFormats = []string{
	"\xfd7zXZ\x00", "7z\xbc\xaf\x27\x1c", "Rar!\x1a\x07", "\x28\xb5\x2f\xfd", "FLIF", "AT&TFORM", "~\x10\x04\xfe0MIE", "~\x18\x04\xfe0MIE",
}

// searcher searches a file and the files that are packed inside it.
type searcher struct{ unpackBudget int }

func (s *searcher) search(b []byte, depth int) error {
	switch {
	case containsPosition(b):
		return ErrPosition
	case depth > maxNesting, hasPrefix(b, opaqueFormats...), hasPrefix(section(b, 8, 4), ".FIT"): // FIT: sports watches
		return ErrUnchecked
	case depth > 0 && (isTIFF(b) || isBoxFile(b)): // its metadata cannot be erased where it is
		if _, suspect, err := eraseMetadata(b); err != nil || suspect {
			return ErrUnchecked
		}
	case hasPrefix(b, "\x1f\x8b\x08"):
		if r, err := gzip.NewReader(bytes.NewReader(b)); err == nil {
			return s.searchPart(r, depth)
		}
	case hasPrefix(b, "BZh") && hasPrefix(section(b, 4, 6), "1AY&SY"):
		return s.searchPart(bzip2.NewReader(bytes.NewReader(b)), depth)
	case hasPrefix(b, "PK\x03\x04"):
		return s.searchZIP(b, depth)
	case hasPrefix(b, "%PDF-"):
		return s.searchPDF(b, depth)
	}

	return s.searchDataURLs(b, depth)
}

// searchPart searches as much of a part as can be unpacked. Errors are ignored, because a user who
// downloads the file could not extract more from a damaged part.
func (s *searcher) searchPart(r io.Reader, depth int) error {
	if s.unpackBudget -= partCost; s.unpackBudget < 0 {
		return ErrUnchecked
	}
	part, _ := io.ReadAll(io.LimitReader(r, int64(s.unpackBudget)+1))
	if s.unpackBudget -= len(part); s.unpackBudget < 0 {
		return ErrUnchecked
	}
	return s.search(part, depth+1)
}

func (s *searcher) searchZIP(b []byte, depth int) error {
	if bytes.Count(b, []byte("PK\x01\x02"))*partCost > s.unpackBudget { // checked before the directory is loaded into memory
		return ErrUnchecked
	}

	archive, _ := zip.NewReader(bytes.NewReader(b), int64(len(b)))
	if archive == nil { // no central directory, but a repair tool could still extract the files
		if method := section(b, 8, 2); len(method) == 2 && method[0] == byte(zip.Deflate) {
			return ErrUnchecked
		}
		return nil
	}

	unread := uint64(len(b)) // parts that overlap would be read again and again
	for _, f := range archive.File {
		const encrypted = 1
		if f.Flags&encrypted != 0 || f.CompressedSize64 > unread {
			return ErrUnchecked
		}

		unread -= f.CompressedSize64
		r, err := f.Open()
		if err != nil {
			return ErrUnchecked
		}

		err = s.searchPart(r, depth)
		r.Close()
		if err != nil {
			return err
		}
	}

	return nil
}

// searchPDF searches the deflated streams. Embedded JPEGs are stored unchanged, so containsPosition
// has already searched them.
func (s *searcher) searchPDF(b []byte, depth int) error {
	if bytes.Contains(b, []byte("/Encrypt")) {
		return ErrUnchecked
	}
	for {
		_, rest, found := bytes.Cut(b, []byte("stream"))
		if !found {
			return nil
		}
		b = bytes.TrimLeft(rest, "\r\n")
		source := bytes.NewReader(b)
		if r, err := zlib.NewReader(source); err == nil {
			if err := s.searchPart(r, depth); err != nil {
				return err
			}
			b = b[len(b)-source.Len():]
		}
	}
}

// searchDataURLs searches the pictures that SVG and HTML embed.
func (s *searcher) searchDataURLs(b []byte, depth int) (err error) {
	const marker = ";base64,"
	anyOccurrence(b, []byte(marker), func(i int) bool {
		text := b[i+len(marker):]
		if end := bytes.IndexAny(text, `"');`); end >= 0 {
			text = text[:end]
		}
		err = s.searchPart(base64.NewDecoder(base64.StdEncoding, bytes.NewReader(text)), depth)
		return err != nil
	})
	return err
}
