package acts

import (
	"bytes"
	"image"
	"image/color"
	"image/gif"
	"os"
	"testing"
)

// thumbnailGrey returns the grey of a thumbnail at a fraction of its width.
func thumbnailGrey(t *testing.T, file []byte, at float64) int {
	t.Helper()
	body, err := makeThumbnail(file, 32)
	if err != nil {
		t.Fatal(err)
	}
	m, _, err := image.Decode(bytes.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	return int(color.GrayModel.Convert(m.At(int(32*at), m.Bounds().Dy()/2)).(color.Gray).Y)
}

func TestThumbnailsLookLikeTheirOriginals(t *testing.T) {
	read := func(name string) []byte {
		b, err := os.ReadFile("testdata/" + name)
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	lines := image.NewPaletted(image.Rect(0, 0, 256, 256), color.Palette{color.Black, color.White})
	for i := 0; i < len(lines.Pix); i += 8 {
		lines.Pix[i] = 1
	}
	var thinLines bytes.Buffer
	if err := gif.Encode(&thinLines, lines, nil); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		name string
		file []byte
		at   float64
		want int
	}{
		{"black in a lossy WebP", read("black-white.webp"), 0.1, 0},
		{"white in a lossy WebP", read("black-white.webp"), 0.9, 255},
		{"128 in a PNG with a gamma of 1", read("linear-grey.png"), 0.5, 188},
		{"a GIF with one white line in eight", thinLines.Bytes(), 0.5, 32},
	} {
		if got := thumbnailGrey(t, c.file, c.at); got < c.want-3 || got > c.want+3 {
			t.Errorf("%s: grey = %d, want %d", c.name, got, c.want)
		}
	}
}
