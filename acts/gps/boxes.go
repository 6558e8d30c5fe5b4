package gps

import (
	"bytes"
	"encoding/binary"
	"iter"
	"slices"
)

const maxBoxDepth = 8

// privateBoxes hold metadata in MP4, QuickTime, JPEG XL and JPEG 2000, or the video and the
// trailer that phones add to a HEIC photo.
var privateBoxes = []string{"udta", "uuid", "XMP_", "Exif", "xml ", "brob", "jumb", "asoc", "mpvd", "sefd"}

// mediaHandlers are the kinds of track that hold only pictures, sound or time codes. Cameras
// record their route in the other kinds, each maker in its own format.
var mediaHandlers = []string{"vide", "pict", "auxv", "soun", "tmcd"}

// isBoxFile recognises the ISO base media file format (ISO/IEC 14496-12) and its relatives.
func isBoxFile(b []byte) bool {
	firstBox := section(b, 4, 4)
	if hasPrefix(firstBox, "ftyp", "JXL ", "jP  ") {
		return true
	}
	return hasPrefix(b, "\x00") && hasPrefix(firstBox, "moov", "mdat", "wide") // older QuickTime
}

// box is a part of a file. Writing to its fields changes the file.
type box struct{ kind, body []byte }

// boxes yields the boxes in b. The last one may be cut off.
func boxes(b []byte) iter.Seq[box] {
	return func(yield func(box) bool) {
		for len(b) >= 8 {
			size, header := uint64(binary.BigEndian.Uint32(b)), uint64(8)
			switch {
			case size == 0:
				size = uint64(len(b))
			case size == 1 && len(b) >= 16:
				size, header = binary.BigEndian.Uint64(b[8:]), 16
			}
			size = min(size, uint64(len(b)))
			if size < header || !yield(box{b[4:8], b[header:size]}) {
				return
			}
			b = b[size:]
		}
	}
}

func findBox(b []byte, kind string) (box, bool) {
	for x := range boxes(b) {
		if string(x.kind) == kind {
			return x, true
		}
	}
	return box{}, false
}

// free turns a box into padding, so that all offsets in the file stay valid.
func (e *eraser) free(x box) {
	e.inspect(x.body, hasPrefix(x.kind, "Exif", "jbrd") || isXMP(x.body))
	copy(x.kind, "free")
	e.zero(x.body)
}

// eraseBoxes erases the metadata in parent, which is the file or the body of one of its boxes.
func (e *eraser) eraseBoxes(file, parent []byte, depth int) {
	if depth > maxBoxDepth {
		e.unchecked = true
		return
	}

	erased := false
	for x := range boxes(parent) {
		switch kind := string(x.kind); {
		case slices.Contains(privateBoxes, kind):
			e.free(x)
			erased = true
		case kind == "meta":
			e.eraseMetaBox(file, x, depth)
		case kind == "moov", kind == "trak", kind == "mdia", kind == "moof", kind == "traf":
			e.eraseBoxes(file, x.body, depth+1)
		case kind == "hdlr" && !hasPrefix(section(x.body, 8, 4), mediaHandlers...),
			kind == "cmov", kind == "gps ", kind == "gps0": // a compressed moov box; dashcams
			e.unchecked = true
		}
	}

	// JPEG XL can rebuild the JPEG that it was made from, including the rest of its metadata.
	if x, ok := findBox(parent, "jbrd"); ok && erased {
		e.free(x)
	}
}

// eraseMetaBox keeps a top-level meta box with items, because those are the pictures of a
// HEIF or AVIF file (ISO/IEC 23008-12). Any other meta box holds only metadata.
func (e *eraser) eraseMetaBox(file []byte, meta box, depth int) {
	children := meta.body[min(4, len(meta.body)):] // after the version and flags
	info, hasItems := findBox(children, "iinf")
	switch {
	case hasItems && depth == 0:
		locations, _ := findBox(children, "iloc")
		inline, _ := findBox(children, "idat")
		e.eraseItems(e.metadataItems(info.body), locations.body, file, inline.body)
	case depth > 0, bytes.Contains(children, []byte("ilst")):
		e.free(meta)
	}
}
