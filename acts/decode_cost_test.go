package acts

import (
	"bytes"
	"hash/crc32"
	"image"
	"image/color"
	"image/jpeg"
	"image/png"
	"testing"
)

// jpegHeader returns a JPEG header: the given prefix, and a frame with components that are each an
// ID and a sampling byte.
func jpegHeader(before string, marker byte, w, h int, components ...string) []byte {
	b := append([]byte("\xff\xd8"+before), 0xff, marker, 0, byte(8+3*len(components)), 8, byte(h>>8), byte(h), byte(w>>8), byte(w),
		byte(len(components)))
	for _, c := range components {
		b = append(b, c[0], c[1], 0)
	}
	return append(b, "\xff\xda\x00\x02"...)
}

// FuzzJPEGFrame checks that visitJPEGSegments finds the same frame as image/jpeg.
func FuzzJPEGFrame(f *testing.F) {
	f.Add(jpegHeader("\xff\xe0\x00\x02\x00", 0xc2, 300, 200, "\x01\x22", "\x02\x11", "\x03\x11"))
	f.Add(jpegHeader("\xff\x00\x00\xff\xff\xff\xe1\x00\x04ab", 0xc1, 300, 200, "\x01\x11"))
	f.Fuzz(func(t *testing.T, data []byte) {
		c, err := jpeg.DecodeConfig(bytes.NewReader(data))
		if err != nil || c.Width == 0 || c.Height == 0 {
			return
		}
		var seen []image.Point
		visitJPEGSegments(data, func(marker byte, b []byte) {
			if marker >= 0xc0 && marker <= 0xc2 && len(b) > 4 {
				seen = append(seen, image.Pt(int(b[3])<<8|int(b[4]), int(b[1])<<8|int(b[2])))
			}
		})
		if len(seen) == 0 || seen[0] != image.Pt(c.Width, c.Height) {
			t.Errorf("image/jpeg found %dx%d, visitJPEGSegments found %v", c.Width, c.Height, seen)
		}
	})
}

// makePNGChunk returns a PNG chunk with its length and CRC.
func makePNGChunk(kind, data string) string {
	sum := crc32.ChecksumIEEE([]byte(kind + data))
	return string([]byte{0, 0, 0, byte(len(data))}) + kind + data + string([]byte{byte(sum >> 24), byte(sum >> 16), byte(sum >> 8), byte(sum)})
}

// TestPNGCostCoversDecoder checks that the estimate is at least what image/png allocates for the
// pixels.
func TestPNGCostCoversDecoder(t *testing.T) {
	const w, h = 64, 48
	for name, x := range map[string]struct {
		m           image.Image
		transparent string
		interlaced  bool
		cost        int64
	}{
		"grey":                              {image.NewGray(image.Rect(0, 0, w, h)), "", false, 1},
		"grey, one transparent":             {image.NewGray(image.Rect(0, 0, w, h)), "\x00\x07", false, 4},
		"grey, one transparent, interlaced": {image.NewGray(image.Rect(0, 0, w, h)), "\x00\x07", true, 8},
		"grey of 16 bits":                   {image.NewGray16(image.Rect(0, 0, w, h)), "", false, 2},
		"grey of 16 bits, one transparent":  {image.NewGray16(image.Rect(0, 0, w, h)), "\x00\x07", false, 8},
		"colour":                            {image.NewRGBA(image.Rect(0, 0, w, h)), "", false, 4},
		"colour of 16 bits, interlaced":     {image.NewRGBA64(image.Rect(0, 0, w, h)), "", true, 16},
		"palette":                           {image.NewPaletted(image.Rect(0, 0, w, h), color.Palette{color.Black}), "", false, 1},
	} {
		var b bytes.Buffer
		if err := png.Encode(&b, x.m); err != nil {
			t.Fatal(err)
		}
		data := b.String()
		headerSize := 8 + 25 // signature, IHDR
		if x.interlaced {
			data = data[:8] + makePNGChunk("IHDR", data[16:28]+"\x01") + data[headerSize:]
		}
		if x.transparent != "" {
			data = data[:headerSize] + makePNGChunk("tRNS", x.transparent) + data[headerSize:]
		}
		c, err := png.DecodeConfig(bytes.NewReader([]byte(data)))
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		if got := decodedCost("png", c, []byte(data)); got != w*h*x.cost {
			t.Errorf("%s: %d bytes per pixel, want %d", name, got/(w*h), x.cost)
		}
		if x.interlaced {
			continue // the image data is not really interlaced
		}
		m, err := png.Decode(bytes.NewReader([]byte(data)))
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		if n, ok := m.(*image.NRGBA); ok && int64(len(n.Pix)) > w*h*x.cost {
			t.Errorf("%s: the decoder allocated %d bytes, more than the estimate", name, len(n.Pix))
		}
	}
}
