package acts

import (
	"bytes"
	"encoding/binary"
	"image"
	"image/color"
	"strings"
	"testing"
)

// TestThumbnailsKeepColorProfile matters because phones use a wider gamut than sRGB.
func TestThumbnailsKeepColorProfile(t *testing.T) {
	profile := func(space, name string) []byte {
		return []byte(strings.Repeat("\x00", 16) + space + strings.Repeat("\x00", 108) + name)
	}
	wide := profile("RGB ", "Display P3")
	translucent := image.NewNRGBA(image.Rect(0, 0, 80, 60))
	translucent.Set(1, 1, color.NRGBA{200, 0, 0, 100})
	var png bytes.Buffer
	if err := encodePNG(&png, translucent); err != nil {
		t.Fatal(err)
	}
	for name, data := range map[string][]byte{"JPEG": orientedJPEG(t, 80, 60, 6), "PNG": png.Bytes()} {
		for _, x := range []struct{ profile, want []byte }{
			{wide, wide}, {nil, nil}, {profile("RGB ", "sRGB IEC61966-2.1"), nil}, {profile("CMYK", "inks"), nil},
		} {
			body, err := makeThumbnail(embedColorProfile(data, x.profile), 32)
			if err != nil {
				t.Fatal(err)
			}
			if got := readColorProfile(body); !bytes.Equal(got, x.want) {
				t.Errorf("%s: %q, want %q", name, got, x.want)
			}
			if m, _, err := image.Decode(bytes.NewReader(body)); err != nil || m.Bounds().Dx() != 32 {
				t.Errorf("%s: %v, %v", name, m, err)
			}
		}
	}
	webp := "WEBPVP8X\x0a\x00\x00\x00" + strings.Repeat("\x00", 10) + "ICCP" + string(binary.LittleEndian.AppendUint32(nil, uint32(len(wide)))) + string(wide)
	if got := readColorProfile([]byte("RIFF" + string(binary.LittleEndian.AppendUint32(nil, uint32(len(webp)))) + webp)); !bytes.Equal(got, wide) {
		t.Errorf("WebP: %q", got)
	}
}
