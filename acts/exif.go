package acts

import (
	"bytes"
	"encoding/binary"
	"image"
	"image/color"
)

// visitJPEGSegments calls visit for each segment of a JPEG before the first scan. Like Go's
// decoder, it ignores bytes between segments.
func visitJPEGSegments(data []byte, visit func(marker byte, body []byte)) {
	if !bytes.HasPrefix(data, []byte{0xff, 0xd8}) {
		return
	}

	for b := data[2:]; ; {
		i := bytes.IndexByte(b, 0xff)
		if i < 0 || len(b) < i+2 {
			return
		}

		marker := b[i+1]
		b = b[i+2:]
		for marker == 0xff && len(b) > 0 { // padding
			marker, b = b[0], b[1:]
		}
		if marker == 0 || (0xd0 <= marker && marker <= 0xd7) { // a stuffed byte, or a restart marker, which has no body
			continue
		}
		if marker == 0xd9 || marker == 0xda || len(b) < 2 { // end of image, or start of scan
			return
		}

		n := int(binary.BigEndian.Uint16(b))
		if n < 2 || n > len(b) {
			return
		}

		visit(marker, b[2:n])
		b = b[n:]
	}
}

// readOrientation returns the EXIF orientation of a photo, from 1 to 8 (EXIF 2.3, tag 0x0112). The
// default is 1, which means upright.
func readOrientation(data []byte) (o int) {
	o = 1
	parse := func(tiff []byte) {
		if x := tiffOrientation(tiff); x != 0 {
			o = x
		}
	}

	visitJPEGSegments(data, func(marker byte, body []byte) {
		if tiff, ok := bytes.CutPrefix(body, []byte("Exif\x00\x00")); ok && marker == 0xe1 {
			parse(tiff)
		}
	})

	visitChunks(data, func(kind string, data []byte) {
		switch kind {
		case "eXIf":
			parse(data)
		case "EXIF":
			parse(bytes.TrimPrefix(data, []byte("Exif\x00\x00")))
		}
	})

	return o
}

// visitChunks calls visit for each complete chunk of a PNG (PNG, 5.3) or a WebP (RFC 9649).
func visitChunks(data []byte, visit func(kind string, data []byte)) {
	const png, webp, headerSize = "\x89PNG\r\n\x1a\n", 12, 8
	if b, ok := bytes.CutPrefix(data, []byte(png)); ok {
		const sum = 4
		for len(b) >= headerSize {
			n := uint64(binary.BigEndian.Uint32(b))
			if n+headerSize+sum > uint64(len(b)) {
				return
			}
			visit(string(b[4:headerSize]), b[headerSize:headerSize+n])
			b = b[headerSize+n+sum:]
		}
	}

	if len(data) > webp && string(data[headerSize:webp]) == "WEBP" {
		for b := data[webp:]; len(b) >= headerSize; {
			n := uint64(binary.LittleEndian.Uint32(b[4:]))
			if n+headerSize > uint64(len(b)) {
				return
			}
			visit(string(b[:4]), b[headerSize:headerSize+n])
			b = b[min(headerSize+n+n%2, uint64(len(b))):]
		}
	}
}

// tiffOrientation returns the orientation in TIFF data, or 0 if there is none.
func tiffOrientation(tiff []byte) (o int) {
	if len(tiff) < 8 {
		return 0
	}

	var order binary.ByteOrder = binary.BigEndian
	if tiff[0] == 'I' {
		order = binary.LittleEndian
	}

	at := uint64(order.Uint32(tiff[4:]))
	if at+2 > uint64(len(tiff)) {
		return 0
	}

	const entry = 12
	entries := tiff[at+2:]
	for range order.Uint16(tiff[at:]) {
		if len(entries) < entry {
			break
		}
		if v := int(order.Uint16(entries[8:])); order.Uint16(entries) == 0x0112 && v >= 1 && v <= 8 {
			o = v
		}
		entries = entries[entry:]
	}

	return o
}

// applyOrientation returns an upright view of m, without copying its pixels.
func applyOrientation(m image.Image, o int) image.Image {
	if o < 2 || o > 8 {
		return m
	}
	return orientedImage{m, o}
}

type orientedImage struct {
	image.Image
	orientation int
}

func (i orientedImage) Bounds() image.Rectangle {
	return orientedBounds(i.Image.Bounds(), i.orientation)
}

// orientedBounds returns the bounds of an image after orientation o is applied.
func orientedBounds(b image.Rectangle, o int) image.Rectangle {
	if o >= 5 { // rotated by 90 degrees
		return image.Rect(0, 0, b.Dy(), b.Dx())
	}
	return image.Rect(0, 0, b.Dx(), b.Dy())
}

func (i orientedImage) At(x, y int) color.Color {
	b := i.Image.Bounds()
	w, h := b.Dx()-1, b.Dy()-1
	switch i.orientation {
	case 2:
		x = w - x
	case 3:
		x, y = w-x, h-y
	case 4:
		y = h - y
	case 5:
		x, y = y, x
	case 6:
		x, y = y, h-x
	case 7:
		x, y = w-y, h-x
	case 8:
		x, y = w-y, x
	}

	return i.Image.At(b.Min.X+x, b.Min.Y+y)
}
