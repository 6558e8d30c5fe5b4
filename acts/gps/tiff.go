package gps

import (
	"bytes"
	"encoding/binary"
	"slices"
)

const (
	tagSubDirectories = 330
	tagEXIF           = 34665
	tagGPS            = 34853
	maxTIFFDepth      = 8
)

// privateTags hold a position, or metadata in another format that may hold one.
var privateTags = []uint64{
	tagGPS,
	700, 33723, 34377, // XMP, IPTC, Photoshop
	33922, 34264, // GeoTIFF: tie points, transformation
	50828, // DNG: a compressed copy of the original raw file
}

// searchableTags are the private tags in which a search finds a position.
var searchableTags = []uint64{700, 33723, 34377}

// typeSizes are the sizes of TIFF's field types in bytes, by their number.
var typeSizes = [...]uint64{0, 1, 1, 2, 4, 8, 1, 1, 2, 4, 8, 4, 8, 4, 0, 0, 8, 8, 8}

// isTIFF also accepts BigTIFF, JPEG XR, and the raw formats of Olympus and Panasonic, which
// only differ in the number after the byte order.
func isTIFF(b []byte) bool {
	return hasPrefix(b, "II*\x00", "MM\x00*", "II+\x00", "MM\x00+", "II\xbc\x01", "IIRO", "IIRS", "MMOR", "IIU\x00")
}

// tiff is a file of directories (TIFF 6.0, section 2). An entry has a tag, a type, a count
// and either its value or the offset of its value.
type tiff struct {
	*eraser
	data       []byte
	order      binary.ByteOrder
	offsetSize uint64
	countSize  uint64 // of the number of entries in a directory
	visited    map[uint64]bool
}

func (e *eraser) eraseTIFF(data []byte) {
	t := tiff{eraser: e, data: data, order: binary.BigEndian, offsetSize: 4, countSize: 2, visited: map[uint64]bool{}}
	if data[0] == 'I' {
		t.order = binary.LittleEndian
	}
	if t.number(data[2:4]) == '+' {
		t.offsetSize, t.countSize = 8, 8
	}
	t.eraseChain(t.number(section(data, t.offsetSize, t.offsetSize)), 0)
}

// erasePreviews handles JPEG pictures inside a file, such as the preview of a raw photo,
// which repeat its EXIF data.
func (e *eraser) erasePreviews(file []byte) {
	for found := true; found; {
		if _, file, found = bytes.Cut(file, []byte("Exif\x00\x00")); isTIFF(file) {
			e.eraseTIFF(file)
		}
	}
}

// number decodes an unsigned integer. It returns 0 if b is truncated.
func (t tiff) number(b []byte) uint64 {
	switch len(b) {
	case 2:
		return uint64(t.order.Uint16(b))
	case 4:
		return uint64(t.order.Uint32(b))
	case 8:
		return t.order.Uint64(b)
	}
	return 0
}

func (t tiff) entrySize() int { return int(4 + 2*t.offsetSize) }

// directory returns the parts of the directory at an offset. They are empty if the file does
// not contain all of its entries.
func (t tiff) directory(offset uint64) (count, entries, next []byte) {
	count = section(t.data, offset, t.countSize)
	n := t.number(count)
	if offset < 8 || n == 0 || n > uint64(len(t.data)) {
		return nil, nil, nil
	}
	length := n * uint64(t.entrySize())
	entries = section(t.data, offset+t.countSize, length)
	if uint64(len(entries)) < length || !t.spend(len(entries)) {
		return nil, nil, nil
	}
	return count, entries, section(t.data, offset+t.countSize+length, t.offsetSize)
}

// value returns the bytes of an entry's value, and the size of each of its elements.
func (t tiff) value(entry []byte) (value []byte, size uint64) {
	if kind := t.number(entry[2:4]); kind < uint64(len(typeSizes)) {
		size = typeSizes[kind]
	}
	length := size * min(t.number(entry[4:4+t.offsetSize]), uint64(len(t.data)))
	inline := entry[4+t.offsetSize:]
	if length <= t.offsetSize {
		return inline[:length], size
	}
	return section(t.data, t.number(inline), length), size
}

func (t tiff) eraseChain(offset uint64, depth int) {
	if depth > maxTIFFDepth {
		t.unchecked = true
		return
	}
	const visitCost = 64 // keeps visited much smaller than the file
	for offset != 0 && !t.visited[offset] && t.spend(visitCost) {
		t.visited[offset] = true
		offset = t.eraseDirectory(offset, depth)
	}
}

// eraseDirectory removes the private entries, and returns the offset of the next directory.
func (t tiff) eraseDirectory(offset uint64, depth int) uint64 {
	count, entries, next := t.directory(offset)
	nextOffset, kept := t.number(next), 0
	for entry := range slices.Chunk(entries, t.entrySize()) {
		tag := t.number(entry[:2])
		value, size := t.value(entry)
		switch {
		case tag == tagGPS:
			t.zeroDirectory(t.number(value))
		case (tag == tagSubDirectories || tag == tagEXIF) && size >= 4 && t.spend(len(value)):
			for child := range slices.Chunk(value, int(size)) {
				t.eraseChain(t.number(child), depth+1)
			}
		}

		if slices.Contains(privateTags, tag) {
			if t.spend(len(value)) {
				t.inspect(value, slices.Contains(searchableTags, tag))
				clear(value)
			}
		} else {
			kept += copy(entries[kept:], entry)
		}
	}

	if kept == len(entries) {
		return nextOffset
	}

	rest := entries[kept : len(entries)+len(next)]
	clear(rest[copy(rest, next):])

	n := kept / t.entrySize()
	if t.countSize == 2 {
		t.order.PutUint16(count, uint16(n))
	} else {
		t.order.PutUint64(count, uint64(n))
	}

	return nextOffset
}

func (t tiff) zeroDirectory(offset uint64) {
	count, entries, _ := t.directory(offset)
	for entry := range slices.Chunk(entries, t.entrySize()) {
		value, _ := t.value(entry)
		t.zero(value)
	}
	clear(count)
	clear(entries)
}
