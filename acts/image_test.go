package acts

import (
	"bytes"
	"errors"
	"image"
	"image/color"
	"image/gif"
	"image/jpeg"
	"image/png"
	"math"
	"strings"
	"testing"

	"orch/scripts/testkit/testutil"
)

// orientedJPEG returns a JPEG with EXIF orientation o. As stored, its top-left quarter is red and
// the rest is blue.
func orientedJPEG(t testing.TB, w, h, o int) []byte {
	t.Helper()
	m := image.NewRGBA(image.Rect(0, 0, w, h))
	for y := range h {
		for x := range w {
			m.Set(x, y, color.RGBA{0, 0, 255, 255})
			if x < w/2 && y < h/2 {
				m.Set(x, y, color.RGBA{255, 0, 0, 255})
			}
		}
	}
	var b bytes.Buffer
	if err := jpeg.Encode(&b, m, &jpeg.Options{Quality: 95}); err != nil {
		t.Fatal(err)
	}
	exif := []byte("\xff\xe1\x00\x22Exif\x00\x00MM\x00\x2a\x00\x00\x00\x08\x00\x01\x01\x12\x00\x03\x00\x00\x00\x01\x00\x00\x00\x00\x00\x00\x00\x00")
	exif[4+6+8+2+9] = byte(o)
	return append(append([]byte("\xff\xd8"), exif...), b.Bytes()[2:]...)
}

func TestThumbnailsApplyOrientation(t *testing.T) {
	for o, corner := range map[int]string{
		1: "left top",
		2: "right top",
		3: "right bottom",
		4: "left bottom",
		5: "left top",
		6: "right top",
		7: "right bottom",
		8: "left bottom",
	} {
		data := orientedJPEG(t, 80, 60, o)
		if got := readOrientation(data); got != o {
			t.Errorf("orientation %d, want %d", got, o)
		}
		body, err := makeThumbnail(data, 32)
		if err != nil {
			t.Fatal(err)
		}
		m, _, err := image.Decode(bytes.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		b := m.Bounds()
		if tall := b.Dy() > b.Dx(); b.Dx() != 32 || tall != (o >= 5) {
			t.Errorf("orientation %d: %v", o, b)
		}
		x, y := map[byte]int{'l': b.Dx() / 8, 'r': b.Dx() * 7 / 8}, map[bool]int{true: b.Dy() / 8, false: b.Dy() * 7 / 8}
		at := m.At(x[corner[0]], y[corner[len(corner)-3:] == "top"])
		if r, _, blue, _ := at.RGBA(); r < blue {
			t.Errorf("orientation %d: %v at the %s, want red", o, at, corner)
		}
	}
}

// blankImage encodes a single-colour image of w by h pixels, which is a small file at any size.
func blankImage(t testing.TB, w, h int, encode func(*bytes.Buffer, image.Image) error) []byte {
	t.Helper()
	var b bytes.Buffer
	if err := encode(&b, image.NewPaletted(image.Rect(0, 0, w, h), color.Palette{color.Black})); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func encodePNG(b *bytes.Buffer, m image.Image) error { return png.Encode(b, m) }

// TestPixelBombsAreNotDecoded checks that images that would need too much memory are rejected by
// their header.
func TestPixelBombsAreNotDecoded(t *testing.T) {
	testutil.WithoutRace(t)
	toGIF := func(b *bytes.Buffer, m image.Image) error { return gif.Encode(b, m, nil) }
	for name, data := range map[string][]byte{
		"gif":              blankImage(t, 12000, 12000, toGIF),
		"jpeg":             setJPEGFrame(orientedJPEG(t, 16, 16, 1), math.MaxUint16, math.MaxUint16, 0xc0),
		"jpeg progressive": setJPEGFrame(orientedJPEG(t, 16, 16, 1), math.MaxUint16, math.MaxUint16/2, 0xc2),
	} {
		if _, err := makeThumbnail(data, 32); !errors.Is(err, errTooManyPixels) {
			t.Errorf("%s of %d bytes: %v", name, len(data), err)
		}
	}
	if body, err := makeThumbnail(blankImage(t, 5000, 4000, encodePNG), 32); err != nil || len(body) == 0 { // decoded row by row
		t.Errorf("png: %d bytes, %v", len(body), err)
	}
}

// TestLargePhotosHaveThumbnails uses 48 megapixels without chroma subsampling, whose pixels and
// coefficients would take 700 MB.
func TestLargePhotosHaveThumbnails(t *testing.T) {
	testutil.WithoutRace(t)
	const w, h = 8000, 6000
	huffmanTable := func(class byte) string {
		return "\xff\xc4\x00\x14" + string(class) + "\x01" + strings.Repeat("\x00", 16)
	}
	for name, x := range map[string]struct {
		marker byte
		last   string // end of the scan header
		bits   int    // per block
	}{"baseline": {0xc0, "\x00\x3f\x00", 2}, "progressive": {0xc2, "\x00\x00\x00", 1}} {
		frame := string(jpegHeader("\xff\xdb\x00\x43\x00"+strings.Repeat("\x01", 64)+huffmanTable(0)+huffmanTable(0x10), x.marker, w,
			h, "\x01\x11", "\x02\x11", "\x03\x11"))
		data := strings.TrimSuffix(frame, "\xff\xda\x00\x02") + "\xff\xda\x00\x0c\x03\x01\x00\x02\x00\x03\x00" + x.last + strings.Repeat("\x00", w*h/64*3*x.bits/8) + "\xff\xd9"
		body, err := makeThumbnail([]byte(data), 640)
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		if m, _, err := image.Decode(bytes.NewReader(body)); err != nil || m.Bounds() != image.Rect(0, 0, 640, 480) {
			t.Errorf("%s: %v, %v", name, m, err)
		}
	}
}

// TestJPEGScansAreLimited matters because each scan of a progressive JPEG costs a pass over all
// blocks.
func TestJPEGScansAreLimited(t *testing.T) {
	const side = 64
	quant, code := "\xff\xdb\x00\x43\x00"+strings.Repeat("\x01", 64), "\xff\xc4\x00\x14\x00\x01"+strings.Repeat("\x00", 16)
	frame := string(jpegHeader(quant+code, 0xc2, side, side, "\x01\x11"))
	frame = frame[:strings.LastIndex(frame, "\xff\xda")]
	scan := "\xff\xda\x00\x08\x01\x01\x00\x00\x00\x00" + strings.Repeat("\x00", side*side/64/8) // one bit per block: the same grey as the previous one
	for n, want := range map[int]error{10: nil, maxScans: nil, maxScans + 1: errTooManyScans, 100_000: errTooManyScans} {
		if body, err := makeThumbnail([]byte(frame+strings.Repeat(scan, n)+"\xff\xd9"), side/2); !errors.Is(err, want) ||
			(body == nil) != (want != nil) {
			t.Errorf("%d scans: %d bytes, %v, want %v", n, len(body), err, want)
		}
	}
}

// setJPEGFrame overwrites the size and the frame type in a JPEG's header.
func setJPEGFrame(data []byte, w, h int, marker byte) []byte {
	at := bytes.Index(data, []byte{0xff, 0xc0})
	data[at+1] = marker
	data[at+5], data[at+6], data[at+7], data[at+8] = byte(h>>8), byte(h), byte(w>>8), byte(w)
	return data
}

// FuzzMakeThumbnail checks that no input causes a panic, and that every result is an image.
func FuzzMakeThumbnail(f *testing.F) {
	for o := range 9 {
		f.Add(orientedJPEG(f, 40, 30, o))
	}
	f.Add(blankImage(f, 40, 30, func(b *bytes.Buffer, m image.Image) error { return gif.Encode(b, m, nil) }))
	f.Add(blankImage(f, 40, 30, encodePNG))
	f.Fuzz(func(t *testing.T, data []byte) {
		readOrientation(data)
		body, err := makeThumbnail(data, 16)
		if err != nil {
			return
		}
		if body == nil { // the original is served
			body = data
		}
		if _, _, err := image.DecodeConfig(bytes.NewReader(body)); err != nil {
			t.Errorf("the thumbnail of %d bytes of input is not an image: %v", len(data), err)
		}
	})
}
