package gps

// maxMetadataItems is far more than the few that a photo or a burst has.
const maxMetadataItems = 4096

// emptyItems maps each type of metadata item to valid content that holds no metadata. EXIF data
// starts with the offset of its TIFF header, and XMP has the type "mime".
var emptyItems = map[string]string{
	"Exif": "\x00\x00\x00\x00MM\x00*\x00\x00\x00\x08",
	"mime": `<x:xmpmeta xmlns:x="adobe:ns:meta/"/>`,
	"uri ": "",
}

// fieldReader reads the big-endian numbers of a box.
type fieldReader struct {
	rest      []byte
	truncated bool
}

func (r *fieldReader) next(size uint64) (n uint64) {
	field := section(r.rest, 0, size)
	r.rest, r.truncated = r.rest[len(field):], r.truncated || uint64(len(field)) < size
	for _, b := range field {
		n = n<<8 | uint64(b)
	}
	return n
}

// version reads the version and flags with which a full box starts.
func (r *fieldReader) version() uint64 { return r.next(4) >> 24 }

// nextID reads an item's ID or a number of items, which newer versions of a box widen.
func (r *fieldReader) nextID(wide bool) uint64 {
	if wide {
		return r.next(4)
	}
	return r.next(2)
}

// metadataItems returns the types of the items in an iinf box that hold metadata, by ID.
func (e *eraser) metadataItems(iinf []byte) map[uint64]string {
	items := map[uint64]string{}
	list := fieldReader{rest: iinf}
	list.nextID(list.version() > 0)

	for entry := range boxes(list.rest) {
		r := fieldReader{rest: entry.body}
		version := r.version()
		id := r.nextID(version > 2)
		r.next(2) // protection

		kind := string(section(r.rest, 0, 4))
		if version < 2 { // has a content type instead
			kind = "mime"
		}
		if _, ok := emptyItems[kind]; ok {
			items[id] = kind
		}
		if len(items) > maxMetadataItems {
			e.unchecked = true
			break
		}
	}

	return items
}

// eraseItems overwrites the items at the places that an iloc box gives for them
// (ISO/IEC 14496-12, 8.11.3): in the file, or in its idat box.
func (e *eraser) eraseItems(items map[uint64]string, iloc, file, idat []byte) {
	r := fieldReader{rest: iloc}
	version, sizes := r.version(), r.next(2)
	offsetSize := sizes >> 12
	lengthSize := sizes >> 8 & 15
	baseSize := sizes >> 4 & 15
	indexSize := sizes & 15
	if version == 0 {
		indexSize = 0
	}

	for n := r.nextID(version > 1); n > 0 && !r.truncated; n-- {
		kind, private := items[r.nextID(version > 1)]
		source := file
		if version > 0 {
			method := r.next(2) & 15
			switch {
			case method == 1:
				source = idat
			case method > 1 && private: // inside another item
				e.unchecked = true
			}
		}

		r.next(2) // data reference
		base, content := r.next(baseSize), emptyItems[kind]
		for extents := r.next(2); extents > 0 && e.spend(1); extents-- {
			r.next(indexSize)
			offset, length := r.next(offsetSize), r.next(lengthSize)
			if r.truncated {
				return
			}
			if !private {
				continue
			}

			if length == 0 { // up to the end
				length = uint64(len(source))
			}
			content = e.overwrite(section(source, base+offset, length), content, kind)
		}
	}
}

// overwrite fills an extent with content and padding, and returns the content that did not fit.
func (e *eraser) overwrite(extent []byte, content, kind string) string {
	if !e.spend(len(extent)) {
		return ""
	}
	e.inspect(extent, kind == "Exif" || isXMP(extent))
	padding := byte(0)
	if kind == "mime" {
		padding = ' '
	}
	for i := range extent {
		extent[i] = padding
	}
	return content[copy(extent, content):]
}
