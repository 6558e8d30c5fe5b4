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

func (s *metadataStripper) rest() []byte { return s.in[s.offset:] }

func (s *metadataStripper) skip(n int) { s.offset += min(n, len(s.in)-s.offset) }

func (s *metadataStripper) keep(n int) {
	n = min(n, len(s.in)-s.offset)
	s.out = append(s.out, s.in[s.offset:s.offset+n]...) // never overtakes the read offset
	s.offset += n
}

// insert writes b in place of the bytes that were skipped.
func (s *metadataStripper) insert(b []byte) {
	if len(s.out)+len(b) > s.offset { // it would overwrite unread input
		s.out = slices.Clip(slices.Clone(s.out))
	}
	s.out = append(s.out, b...)
}

// takeOrientationEXIF returns TIFF data that holds only the orientation (EXIF 2.3, 4.6). It returns
// nil if the photo is upright or the orientation was already written.
func (s *metadataStripper) takeOrientationEXIF() []byte {
	if s.orientation == 1 {
		return nil
	}
	b := []byte("MM\x00\x2a\x00\x00\x00\x08\x00\x01\x01\x12\x00\x03\x00\x00\x00\x01\x00\x00\x00\x00\x00\x00\x00\x00")
	b[19], s.orientation = byte(s.orientation), 1
	return b
}

// stripJPEG walks the segments of a JPEG, some of which are followed by scan data (ITU T.81, B).
func (s *metadataStripper) stripJPEG() (complete bool) {
	s.keep(2)
	for {
		s.skip(max(0, bytes.IndexByte(s.rest(), 0xff))) // decoders ignore bytes between segments
		for len(s.rest()) > 1 && s.rest()[1] == 0xff {  // and padding
			s.skip(1)
		}

		b := s.rest()
		if len(b) < 2 || b[0] != 0xff {
			return false
		}

		marker := b[1]
		if marker == 0xd9 {
			s.keep(2)
			return true
		}
		if marker < 0xc0 || (0xd0 <= marker && marker <= 0xd8) { // markers without a body
			s.skip(2)
			continue
		}
		if len(b) < 4 || int(binary.BigEndian.Uint16(b[2:])) < 2 {
			return false
		}

		s.stripJPEGSegment(marker, 2+int(binary.BigEndian.Uint16(b[2:])))
		if marker == 0xda {
			s.keep(scanLength(s.rest()))
		}
	}
}

// stripJPEGSegment handles a segment of n bytes. Application segments are dropped unless they
// describe colours.
func (s *metadataStripper) stripJPEGSegment(marker byte, n int) {
	const jfif, icc, adobe = "JFIF\x00", "ICC_PROFILE\x00", "Adobe"
	body := s.rest()[4:min(n, len(s.rest()))]
	has := func(m byte, name string) bool { return marker == m && bytes.HasPrefix(body, []byte(name)) }

	const jfifSize = 18 // size of a JFIF segment without a thumbnail
	switch {
	case has(0xe0, jfif) && n > jfifSize && len(body) >= jfifSize-4:
		header := slices.Clone(s.rest()[:jfifSize])
		binary.BigEndian.PutUint16(header[2:], jfifSize-2) // the segment's length
		clear(header[16:])                                 // the thumbnail's width and height
		s.skip(n)
		s.insert(header)
	case has(0xe1, "Exif\x00\x00"):
		s.skip(n)
		if x := s.takeOrientationEXIF(); x != nil {
			s.insert(append([]byte("\xff\xe1\x00\x22Exif\x00\x00"), x...))
		}
	case has(0xe0, jfif) || has(0xe2, icc) || has(0xee, adobe):
		s.keep(n)
	case marker < 0xe0 || (0xf0 <= marker && marker < 0xfe): // neither an application segment nor a comment
		s.keep(n)
	default:
		s.skip(n)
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

func (s *metadataStripper) stripPNG() (complete bool) {
	const signature, chunkOverhead = 8, 12
	s.keep(signature)

	for len(s.rest()) >= chunkOverhead {
		b := s.rest()
		n, kind := int64(binary.BigEndian.Uint32(b))+chunkOverhead, string(b[4:8])
		length := int(min(n, int64(len(b))))
		switch {
		case kind == "IEND":
			s.keep(length)
			return true
		case kind == "eXIf":
			s.skip(length)
			if x := s.takeOrientationEXIF(); x != nil {
				x = append([]byte("\x00\x00\x00\x1aeXIf"), x...)
				s.insert(binary.BigEndian.AppendUint32(x, crc32.ChecksumIEEE(x[4:])))
			}
		case kind[0]&0x20 == 0, strings.Contains(pngKeptChunks, kind):
			s.keep(length)
		default:
			s.skip(length)
		}
	}

	return false
}

// stripWebP walks a RIFF container, whose chunks are padded to even lengths (RFC 9649).
func (s *metadataStripper) stripWebP() (complete bool) {
	const headerSize, flagExif, flagXMP = 12, 0x08, 0x04
	if len(s.in) < headerSize {
		s.keep(headerSize)
		return false
	}

	length := binary.LittleEndian.Uint32(s.in[4:])
	end := int(min(int64(length)+8, int64(len(s.in))))
	complete = int64(end) == int64(length)+8
	s.in = s.in[:max(end, headerSize)]
	s.keep(headerSize)

	flags, exifFlag := -1, byte(0)
	for len(s.rest()) >= 8 {
		b := s.rest()
		n := int(min(8+(int64(binary.LittleEndian.Uint32(b[4:]))+1)&^1, int64(len(b))))
		switch kind := string(b[:4]); {
		case kind == "VP8X":
			flags = len(s.out) + 8
			s.keep(n)
		case kind[:3] == "VP8", kind == "ALPH", kind == "ANIM", kind == "ANMF", kind == "ICCP":
			s.keep(n)
		case kind == "EXIF":
			s.skip(n)
			if x := s.takeOrientationEXIF(); x != nil {
				exifFlag = flagExif
				s.insert(append([]byte("EXIF\x1a\x00\x00\x00"), x...))
			}
		default:
			s.skip(n)
		}
	}

	if flags >= 0 && flags < len(s.out) {
		s.out[flags] = s.out[flags]&^(flagExif|flagXMP) | exifFlag
	}
	binary.LittleEndian.PutUint32(s.out[4:], length-uint32(len(s.in)-len(s.out)))
	return complete
}

// stripGIF walks the blocks of a GIF (GIF89a, section 12 onward).
func (s *metadataStripper) stripGIF() (complete bool) {
	const headerSize, descriptorSize = 13, 10
	if len(s.in) < headerSize {
		s.keep(headerSize)
		return false
	}

	s.keep(headerSize + gifColorTableSize(s.in[10]))
	for len(s.rest()) > 1 {
		switch b := s.rest(); b[0] {
		case ',':
			if len(b) <= descriptorSize {
				return false
			}
			s.keep(descriptorSize + gifColorTableSize(b[9]) + 1) // plus the LZW minimum code size
			s.keep(gifSubBlocksSize(s.rest()))
		case '!':
			n := 2 + gifSubBlocksSize(b[2:])
			if gifExtensionAffectsDisplay(b[1], b[2:]) {
				s.keep(n)
			} else {
				s.skip(n)
			}
		case ';':
			s.keep(1)
			return true
		default: // browsers stop reading here
			return false
		}
	}

	complete = len(s.rest()) == 1 && s.rest()[0] == ';'
	s.keep(1)
	return complete
}

// gifExtensionAffectsDisplay reports whether an extension controls a frame, the animation or the colours.
func gifExtensionAffectsDisplay(label byte, body []byte) bool {
	const graphicControl, application = 0xf9, 0xff
	if label != application {
		return label == graphicControl
	}
	return bytes.HasPrefix(body, []byte("\x0bNETSCAPE2.0")) ||
		bytes.HasPrefix(body, []byte("\x0bANIMEXTS1.0")) ||
		bytes.HasPrefix(body, []byte("\x0bICCRGBG1012"))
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
