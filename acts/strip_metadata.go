package acts

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"slices"
	"strings"
)

// Photo metadata reveals where and when a photo was taken, with which camera and by whom, and often
// includes a second, uncropped picture. This file keeps only what is needed to display the photo:
// orientation, colour information and animation.

// stripMetadata removes private metadata from a photo of the given content type. It works in place,
// and a photo without such metadata is left unchanged. complete is false if the file is truncated.
func stripMetadata(photo []byte, contentType string) (out []byte, complete bool) {
	c := &metadataStripper{in: photo, out: photo[:0], orientation: readOrientation(photo)}
	switch contentType {
	case "image/jpeg":
		complete = c.stripJPEG()
	case "image/png":
		complete = c.stripPNG()
	case "image/gif":
		complete = c.stripGIF()
	case "image/webp":
		complete = c.stripWebP()
	default:
		return photo, true
	}
	return c.out, complete
}

// metadataStripper compacts a file in place by moving the parts that are kept to the front.
type metadataStripper struct {
	in, out     []byte
	offset      int // number of input bytes consumed
	orientation int // reset to 1 once it has been written
}

func (c *metadataStripper) rest() []byte { return c.in[c.offset:] }

func (c *metadataStripper) skip(n int) { c.offset += min(n, len(c.in)-c.offset) }

func (c *metadataStripper) keep(n int) {
	n = min(n, len(c.in)-c.offset)
	c.out = append(c.out, c.in[c.offset:c.offset+n]...) // never overtakes the read offset
	c.offset += n
}

// insert writes b in place of the bytes that were skipped.
func (c *metadataStripper) insert(b []byte) {
	if len(c.out)+len(b) > c.offset { // it would overwrite unread input
		c.out = slices.Clip(slices.Clone(c.out))
	}
	c.out = append(c.out, b...)
}

// takeOrientationEXIF returns TIFF data that holds only the orientation (EXIF 2.3, 4.6). It returns
// nil if the photo is upright or the orientation was already written.
func (c *metadataStripper) takeOrientationEXIF() []byte {
	if c.orientation == 1 {
		return nil
	}
	b := []byte("MM\x00\x2a\x00\x00\x00\x08\x00\x01\x01\x12\x00\x03\x00\x00\x00\x01\x00\x00\x00\x00\x00\x00\x00\x00")
	b[19], c.orientation = byte(c.orientation), 1
	return b
}

// stripJPEG walks the segments of a JPEG, some of which are followed by scan data (ITU T.81, B).
func (c *metadataStripper) stripJPEG() (complete bool) {
	c.keep(2)
	for {
		c.skip(max(0, bytes.IndexByte(c.rest(), 0xff))) // decoders ignore bytes between segments
		for len(c.rest()) > 1 && c.rest()[1] == 0xff {  // and padding
			c.skip(1)
		}
		b := c.rest()
		if len(b) < 2 || b[0] != 0xff {
			return false
		}
		marker := b[1]
		if marker == 0xd9 {
			c.keep(2)
			return true
		}
		if marker < 0xc0 || 0xd0 <= marker && marker <= 0xd8 { // markers without a body
			c.skip(2)
			continue
		}
		if len(b) < 4 || int(binary.BigEndian.Uint16(b[2:])) < 2 {
			return false
		}
		c.stripJPEGSegment(marker, 2+int(binary.BigEndian.Uint16(b[2:])))
		if marker == 0xda {
			c.keep(scanLength(c.rest()))
		}
	}
}

// stripJPEGSegment handles a segment of n bytes. Application segments are dropped unless they
// describe colours.
func (c *metadataStripper) stripJPEGSegment(marker byte, n int) {
	const jfif, icc, adobe = "JFIF\x00", "ICC_PROFILE\x00", "Adobe"
	body := c.rest()[4:min(n, len(c.rest()))]
	has := func(m byte, name string) bool { return marker == m && bytes.HasPrefix(body, []byte(name)) }
	const jfifSize = 18 // size of a JFIF segment without a thumbnail
	switch {
	case has(0xe0, jfif) && n > jfifSize && len(body) >= jfifSize-4:
		header := slices.Clone(c.rest()[:jfifSize])
		header[2], header[3], header[16], header[17] = 0, jfifSize-2, 0, 0
		c.skip(n)
		c.insert(header)
	case has(0xe1, "Exif\x00\x00"):
		c.skip(n)
		if x := c.takeOrientationEXIF(); x != nil {
			c.insert(append([]byte("\xff\xe1\x00\x22Exif\x00\x00"), x...))
		}
	case has(0xe0, jfif), has(0xe2, icc), has(0xee, adobe), marker < 0xe0, 0xf0 <= marker && marker < 0xfe:
		c.keep(n)
	default:
		c.skip(n)
	}
}

// scanLength returns the length of the scan data, which ends at the first marker that is not a
// restart marker.
func scanLength(b []byte) int {
	for i := 0; ; i += 2 {
		next := bytes.IndexByte(b[i:], 0xff)
		if next < 0 || i+next+1 >= len(b) {
			return len(b)
		}
		i += next
		if m := b[i+1]; m == 0xff {
			i-- // padding
		} else if m != 0 && (m < 0xd0 || m > 0xd7) {
			return i
		}
	}
}

// pngKeptChunks are the ancillary chunks that affect how an image is displayed or animated (PNG,
// 11.3).
const pngKeptChunks = "tRNS gAMA cHRM sRGB iCCP cICP mDCV cLLI sBIT bKGD hIST pHYs sPLT acTL fcTL fdAT"

func (c *metadataStripper) stripPNG() (complete bool) {
	const signature, chunkOverhead = 8, 12
	c.keep(signature)
	for len(c.rest()) >= chunkOverhead {
		b := c.rest()
		n, kind := int64(binary.BigEndian.Uint32(b))+chunkOverhead, string(b[4:8])
		length := int(min(n, int64(len(b))))
		switch {
		case kind == "IEND":
			c.keep(length)
			return true
		case kind == "eXIf":
			c.skip(length)
			if x := c.takeOrientationEXIF(); x != nil {
				x = append([]byte("\x00\x00\x00\x1aeXIf"), x...)
				c.insert(binary.BigEndian.AppendUint32(x, crc32.ChecksumIEEE(x[4:])))
			}
		case kind[0]&0x20 == 0, strings.Contains(pngKeptChunks, kind):
			c.keep(length)
		default:
			c.skip(length)
		}
	}
	return false
}

// stripWebP walks a RIFF container, whose chunks are padded to even lengths (RFC 9649).
func (c *metadataStripper) stripWebP() (complete bool) {
	const headerSize, flagExif, flagXMP = 12, 0x08, 0x04
	if len(c.in) < headerSize {
		c.keep(headerSize)
		return false
	}
	length := binary.LittleEndian.Uint32(c.in[4:])
	end := int(min(int64(length)+8, int64(len(c.in))))
	complete = int64(end) == int64(length)+8
	c.in = c.in[:max(end, headerSize)]
	c.keep(headerSize)
	flags, exifFlag := -1, byte(0)
	for len(c.rest()) >= 8 {
		b := c.rest()
		n := int(min(8+(int64(binary.LittleEndian.Uint32(b[4:]))+1)&^1, int64(len(b))))
		switch kind := string(b[:4]); {
		case kind == "VP8X":
			flags = len(c.out) + 8
			c.keep(n)
		case kind[:3] == "VP8", kind == "ALPH", kind == "ANIM", kind == "ANMF", kind == "ICCP":
			c.keep(n)
		case kind == "EXIF":
			c.skip(n)
			if x := c.takeOrientationEXIF(); x != nil {
				exifFlag = flagExif
				c.insert(append([]byte("EXIF\x1a\x00\x00\x00"), x...))
			}
		default:
			c.skip(n)
		}
	}
	if flags >= 0 && flags < len(c.out) {
		c.out[flags] = c.out[flags]&^(flagExif|flagXMP) | exifFlag
	}
	binary.LittleEndian.PutUint32(c.out[4:], length-uint32(len(c.in)-len(c.out)))
	return complete
}

// stripGIF walks the blocks of a GIF (GIF89a, section 12 onward).
func (c *metadataStripper) stripGIF() (complete bool) {
	const headerSize, descriptorSize = 13, 10
	if len(c.in) < headerSize {
		c.keep(headerSize)
		return false
	}
	c.keep(headerSize + gifColorTableSize(c.in[10]))
	for len(c.rest()) > 1 {
		switch b := c.rest(); b[0] {
		case ',':
			if len(b) <= descriptorSize {
				return false
			}
			c.keep(descriptorSize + gifColorTableSize(b[9]) + 1) // plus the LZW minimum code size
			c.keep(gifSubBlocksSize(c.rest()))
		case '!':
			n := 2 + gifSubBlocksSize(b[2:])
			if animated := bytes.HasPrefix(b[2:], []byte("\x0bNETSCAPE2.0")) || bytes.HasPrefix(b[2:], []byte("\x0bANIMEXTS1.0")); b[1] == 0xf9 || b[1] == 0xff && (animated || bytes.HasPrefix(b[2:], []byte("\x0bICCRGBG1012"))) {
				c.keep(n)
			} else {
				c.skip(n)
			}
		case ';':
			c.keep(1)
			return true
		default: // browsers stop reading here
			return false
		}
	}
	complete = len(c.rest()) == 1 && c.rest()[0] == ';'
	c.keep(1)
	return complete
}

// gifColorTableSize returns the size in bytes of the colour table that flags announces.
func gifColorTableSize(flags byte) int {
	if flags&0x80 == 0 {
		return 0
	}
	return 3 << (flags&7 + 1)
}

// gifSubBlocksSize returns the size of a sequence of length-prefixed sub-blocks, including the
// empty one that ends it.
func gifSubBlocksSize(b []byte) (n int) {
	for n < len(b) && b[n] != 0 {
		n += 1 + int(b[n])
	}
	return min(n+1, len(b))
}
