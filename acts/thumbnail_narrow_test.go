package acts

import (
	"bytes"
	"errors"
	"image"
	"image/color"
	"image/gif"
	"image/jpeg"
	"testing"

	"orch/scripts/testkit/testutil"
)

// TestThumbnailsOfNarrowPhotos covers photos that are narrow as stored or after rotation. They are
// served unchanged, and no thumbnail exceeds its photo or the memory limit.
func TestThumbnailsOfNarrowPhotos(t *testing.T) {
	testutil.WithoutRace(t)
	grey := func(w, h, o int) []byte {
		var b bytes.Buffer
		if err := jpeg.Encode(&b, image.NewGray(image.Rect(0, 0, w, h)), nil); err != nil {
			t.Fatal(err)
		}
		data := orientedJPEG(t, 8, 8, o) // only its EXIF segment is used
		return append(data[:2+36:2+36], b.Bytes()[2:]...)
	}
	var partialGIF bytes.Buffer // its first frame covers only part of the image
	if err := gif.EncodeAll(&partialGIF, &gif.GIF{Image: []*image.Paletted{image.NewPaletted(image.Rect(7, 0, 8, 4000), color.Palette{color.Black})},
		Delay: []int{0}, Config: image.Config{Width: 4000, Height: 4000}}); err != nil {
		t.Fatal(err)
	}
	for name, x := range map[string]struct {
		photo  []byte
		w      int
		format string // empty if the original is served
		size   image.Point
		err    error
	}{
		"rotated, 1 pixel wide":                {grey(60000, 1, 6), 640, "", image.Point{}, nil},
		"rotated, exactly the requested width": {grey(300, 64, 8), 64, "", image.Point{}, nil},
		"rotated, wider than requested":        {grey(40, 300, 6), 64, "jpeg", image.Pt(64, 8), nil},
		"upright, 1 pixel wide":                {grey(1, 60000, 1), 640, "", image.Point{}, nil},
		"1 pixel high":                         {grey(60000, 1, 1), 640, "jpeg", image.Pt(640, 1), nil},
		"rotated, 1 pixel high":                {grey(1, 60000, 5), 640, "jpeg", image.Pt(640, 1), nil},
		"rotated, very tall":                   {grey(60000, 17, 6), 16, "jpeg", image.Pt(16, 60000*16/17), nil},
		"small photo with a huge thumbnail":    {grey(65000, 500, 6), 480, "", image.Point{}, errTooManyPixels}, // 33 MB for the photo, 120 MB for the thumbnail
		"taller than a JPEG can be":            {blankImage(t, 20, 100_000, encodePNG), 16, "png", image.Pt(16, 80_000), nil},
		"GIF with a partial first frame":       {partialGIF.Bytes(), 640, "", image.Point{}, nil},
	} {
		body, err := makeThumbnail(x.photo, x.w)
		if !errors.Is(err, x.err) {
			t.Errorf("%s: %v, want %v", name, err, x.err)
		}
		if err != nil || x.err != nil {
			continue
		}
		if x.format == "" {
			if body != nil {
				t.Errorf("%s: got a thumbnail, want the original", name)
			}
			continue
		}
		if c, format, err := image.DecodeConfig(bytes.NewReader(body)); err != nil || format != x.format ||
			image.Pt(c.Width, c.Height) != x.size {
			t.Errorf("%s: %s of %dx%d, %v; want %s of %v", name, format, c.Width, c.Height, err, x.format, x.size)
		}
	}
}
