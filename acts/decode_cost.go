package acts

import (
	"bytes"
	"image"
)

// decodedCost returns an upper bound in bytes on the memory needed to decode a whole image: its
// pixels and the decoder's working data for each. c is the image's header. The bound excludes the
// Huffman trees of a lossless WebP, whose size the header does not reveal. The decoder allocates at
// most 2600 groups of them, of up to 52 KB each.
func decodedCost(format string, c image.Config, data []byte) int64 {
	pixels := int64(c.Width) * int64(c.Height)
	if pixels > maxDecoded { // too large even at one byte per pixel, and multiplying could overflow
		return pixels
	}
	switch format {
	case "png":
		return pixels * pngBytesPerPixel(data)
	case "gif":
		return pixels * 2 // a palette index, plus a reordered copy if interlaced
	}
	const firstChunk = 12 // after "RIFF", the length and "WEBP" (RFC 9649)
	if bytes.HasPrefix(data[min(len(data), firstChunk):], []byte("VP8 ")) {
		return pixels * 2 // lossy without alpha: luma per pixel, two chroma samples per four pixels
	}
	return pixels * 12 // lossless needs 8 with a palette; an alpha channel needs as much, plus the image
}

// maxScans is the most scans that a JPEG may have to be decoded. A progressive JPEG has about ten.
// The decoder visits every block for each scan, however small the scan is.
const maxScans = 100

// countJPEGScans returns an upper bound on the number of scans in a JPEG, including those of an
// embedded preview. Markers cannot occur in scan data, and the length after this marker starts with
// 0. In other data, the three bytes occur by chance about once per 16 MiB.
func countJPEGScans(data []byte) int { return bytes.Count(data, []byte{0xff, 0xda, 0x00}) }

// isInterlacedPNG reports whether a PNG is stored in seven passes (PNG, 8.2).
func isInterlacedPNG(png []byte) bool {
	return len(png) <= pngInterlaceOffset || png[pngInterlaceOffset] != 0
}

// Offsets of fields in IHDR, which is always the first chunk (PNG, 5.6).
const pngDepthOffset, pngColorTypeOffset, pngInterlaceOffset = 24, 25, 28

// pngBytesPerPixel returns the memory that the decoder needs per pixel.
func pngBytesPerPixel(data []byte) int64 {
	const grey, palette = 0, 3
	if len(data) <= pngInterlaceOffset {
		return 2 * 8
	}

	cost := int64(4) // red, green, blue and alpha
	switch {
	case data[pngColorTypeOffset] == palette:
		cost = 1
	case data[pngColorTypeOffset] == grey && !bytes.Contains(data, []byte("tRNS")):
		cost = 1
	}

	if data[pngDepthOffset] == 16 {
		cost *= 2
	}
	if data[pngInterlaceOffset] != 0 {
		cost *= 2 // the passes, in addition to the full image
	}

	return cost
}
