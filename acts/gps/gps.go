// Package gps keeps GPS positions out of files that acts cannot display: HEIC, AVIF, TIFF,
// raw photos, videos, documents and anything else that a client uploads.
//
// It overwrites the metadata of the formats whose structure it knows, without moving a byte,
// and then searches the result for a position. A file without metadata is never changed.
// Time and memory are proportional to the size of the file and the caller's limit.
package gps

import (
	"bytes"
	"errors"
)

// The reasons why a file must not be served.
var (
	ErrPosition  = errors.New("it contains a GPS position that cannot be removed")
	ErrUnchecked = errors.New("it contains data that cannot be checked for a GPS position")
)

// Remove returns the file without its GPS position, or ErrPosition or ErrUnchecked. It never
// modifies its argument. Up to maxUnpacked bytes of compressed content are searched too.
func Remove(file []byte, maxUnpacked int) ([]byte, error) {
	if isTIFF(file) || isBoxFile(file) {
		file = bytes.Clone(file)
		if err := eraseMetadata(file); err != nil {
			return nil, err
		}
	}
	s := &searcher{unpackBudget: maxUnpacked}
	if err := s.search(file, 0); err != nil {
		return nil, err
	}
	return file, nil
}

func eraseMetadata(file []byte) error {
	e := &eraser{budget: 4*len(file) + 1<<16}
	if isTIFF(file) {
		e.eraseTIFF(file)
	} else {
		e.eraseBoxes(file, file, 0)
	}
	e.erasePreviews(file)
	if e.unchecked {
		return ErrUnchecked
	}
	return nil
}

// eraser overwrites metadata in place.
type eraser struct {
	// budget is how many more bytes may be visited. Offsets in a file can form loops, or
	// point to the same bytes many times.
	budget    int
	unchecked bool // a position may be left in a place that no search would recognise
}

// spend reports whether n more bytes may be visited.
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
	for _, p := range prefixes {
		if len(b) >= len(p) && string(b[:len(p)]) == p {
			return true
		}
	}
	return false
}
