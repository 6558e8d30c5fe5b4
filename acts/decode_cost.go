package acts

import (
	"bytes"
	"image"
)

// decodedCost is what the decoder of a format may take for a whole image, in bytes: its
// pixels, and what it holds for each beside them until it is done. c is what the head of
// the file says. The code trees of a lossless WebP are not in it, which nothing at its
// head tells: the decoder takes 2600 groups of them at most, of up to 52 KB.
func decodedCost(format string, c image.Config, data []byte) int64 {
	pixels := int64(c.Width) * int64(c.Height)
	if pixels > maxDecoded { // a byte each is too much, and more might not fit into the number
		return pixels
	}
	switch format {
	case "png":
		return pixels * pngBytesPerPixel(data)
	case "gif":
		return pixels * 2 // an index, and where it is interlaced the lines in their order
	}
	const firstChunk = 12 // RIFF, its length, WEBP (RFC 9649)
	if bytes.HasPrefix(data[min(len(data), firstChunk):], []byte("VP8 ")) {
		return pixels * 2 // lossy alone: a brightness, and two colours for four pixels
	}
	return pixels * 12 // lossless: 8 with a palette, and of an alpha channel as much, the image beside
}

// maxScans of a JPEG that is decoded: a progressive one has about ten. The decoder works
// through all of its blocks for each, however few bytes a scan has.
const maxScans = 100

// countJPEGScans is how many a JPEG has at most, one in a preview of its metadata included. A marker
// does not occur in the data of a scan, and the length after this one begins with 0: by
// chance these three bytes stand about once in 16 MiB of anything else.
func countJPEGScans(data []byte) int { return bytes.Count(data, []byte{0xff, 0xda, 0x00}) }

// isInterlacedPNG: a PNG that comes in seven passes (PNG, 8.2).
func isInterlacedPNG(png []byte) bool { return len(png) <= pngInterlaceOffset || png[pngInterlaceOffset] != 0 }

// IHDR is the first chunk (PNG, 5.6).
const pngDepthOffset, pngColorTypeOffset, pngInterlaceOffset = 24, 25, 28

// pngBytesPerPixel is of one pixel.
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
		cost *= 2 // the passes, beside the whole
	}
	return cost
}
