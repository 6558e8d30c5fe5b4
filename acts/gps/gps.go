// Package gps removes GPS positions from files that acts cannot display: HEIC, AVIF, TIFF, raw
// photos, videos, documents and anything else that a client uploads.
//
// It overwrites the metadata of the formats whose structure it knows, without moving a byte, and
// then searches the result for a position. A file is not changed if it has no metadata, or only
// EXIF, XMP and IPTC data without a position. Time and memory are proportional to the size of the
// file and the caller's limit.
package gps

import (
	"bytes"
	"errors"
	"slices"
)

// The reasons why a file must not be served.
var (
	ErrPosition  = errors.New("it contains a GPS position that cannot be removed")
	ErrUnchecked = errors.New("it contains data that cannot be checked for a GPS position")
)

// Remove returns the file without its GPS position, or ErrPosition or ErrUnchecked. It never
// modifies its argument. Up to maxUnpacked bytes of compressed content are searched too.
func Remove(file []byte, maxUnpacked int) ([]byte, error) {
	search := func(b []byte) error { return (&searcher{unpackBudget: maxUnpacked}).search(b, 0) }
	if isTIFF(file) || isBoxFile(file) {
		erased, suspect, err := eraseMetadata(file)
		if err != nil {
			return nil, err
		}
		if !suspect && search(file) == nil {
			return file, nil
		}
		file = erased
	}
	if err := search(file); err != nil {
		return nil, err
	}
	return file, nil
}

// eraseMetadata returns a copy of the file without its metadata, and whether that metadata may
// hold a position that a search would miss.
func eraseMetadata(original []byte) (file []byte, suspect bool, err error) {
	file = bytes.Clone(original)
	e := &eraser{budget: 4*len(file) + 1<<16}
	if isTIFF(file) {
		e.eraseTIFF(file)
	} else {
		e.eraseBoxes(file, file, 0)
	}
	e.erasePreviews(file)
	if e.unchecked {
		return nil, false, ErrUnchecked
	}
	return file, e.suspect, nil
}

// eraser overwrites metadata in place.
type eraser struct {
	// budget is how many more bytes may be visited. Offsets in a file can form loops, or
	// point to the same bytes many times.
	budget    int
	unchecked bool // a position may be left in a place that no search would recognise
	suspect   bool // something was erased that may hold a position
}

// gpsMarkers are the names of XMP's GPS properties, and EXIF's entry that points to its GPS
// directory, in both byte orders and with both types.
var gpsMarkers = []string{"GPS", "Gps", "\x88\x25\x00\x04", "\x25\x88\x04\x00", "\x88\x25\x00\x0d", "\x25\x88\x0d\x00"}

// inspect is called with metadata that is about to be erased. Metadata is searchable if it is
// known to be uncompressed and to store positions in a standard way.
func (e *eraser) inspect(metadata []byte, searchable bool) {
	e.suspect = e.suspect || !searchable ||
		slices.ContainsFunc(gpsMarkers, func(m string) bool { return bytes.Contains(metadata, []byte(m)) })
}

func isXMP(b []byte) bool {
	return hasPrefix(b, "<") && bytes.Contains(section(b, 0, 512), []byte("<rdf:RDF"))
}

// spend deducts n bytes from the budget, and reports whether the budget covered them.
func (e *eraser) spend(n int) bool {
	if e.budget -= n; e.budget < 0 {
		e.unchecked = true
	}
	return e.budget >= 0
}

func (e *eraser) zero(b []byte) {
	if e.spend(len(b)) {
		clear(b)
	}
}

// section returns the part of b[offset:offset+length] that exists.
func section(b []byte, offset, length uint64) []byte {
	b = b[min(offset, uint64(len(b))):]
	return b[:min(length, uint64(len(b)))]
}

func hasPrefix(b []byte, prefixes ...string) bool {
	return slices.ContainsFunc(prefixes, func(p string) bool { return len(b) >= len(p) && string(b[:len(p)]) == p })
}
