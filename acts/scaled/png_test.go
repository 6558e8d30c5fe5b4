package scaled

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"image"
	"image/color"
	"image/png"
	"math/rand/v2"
	"testing"
)

// samplePNGs returns a PNG of every kind that image/png writes.
func samplePNGs(t testing.TB) map[string][]byte {
	t.Helper()
	r := image.Rect(0, 0, 37, 23)
	shades := func(n int) (p color.Palette) {
		for i := range n {
			p = append(p, color.NRGBA{uint8(i * 255 / n), uint8(255 - i), uint8(i * 7), uint8(255 - i*100/n)})
		}
		return p
	}
	type canvas interface {
		image.Image
		Set(x, y int, c color.Color)
	}
	all := map[string][]byte{}
	for name, m := range map[string]canvas{
		"grey":              image.NewGray(r),
		"grey of 16 bits":   image.NewGray16(r),
		"colour":            image.NewNRGBA(r),
		"colour of 16 bits": image.NewNRGBA64(r),
		"opaque":            image.NewRGBA(r),
		"opaque of 16 bits": image.NewRGBA64(r),
		"palette":           image.NewPaletted(r, shades(200)),
		"16 colours":        image.NewPaletted(r, shades(16)),
		"4 colours":         image.NewPaletted(r, shades(4)),
		"2 colours":         image.NewPaletted(r, shades(2)),
	} {
		random := rand.New(rand.NewPCG(1, 2))
		for y := range r.Dy() {
			for x := range r.Dx() {
				c := color.NRGBA{uint8(x * 6), uint8(y * 11), uint8(random.IntN(256)), uint8(255 - x)}
				if len(name) > 5 && name[:6] == "opaque" {
					c.A = 255
				}
				m.Set(x, y, c)
			}
		}
		var b bytes.Buffer
		if err := png.Encode(&b, m); err != nil {
			t.Fatal(err)
		}
		all[name] = b.Bytes()
	}
	const headerSize = 33
	transparency := []byte("\x00\x00\x00\x02tRNS\x00\x00") // black
	transparency = binary.BigEndian.AppendUint32(transparency, crc32.ChecksumIEEE(transparency[4:]))
	all["grey, black is transparent"] = bytes.Join([][]byte{all["grey"][:headerSize], transparency, all["grey"][headerSize:]}, nil)
	return all
}

// TestPNGMatchesStandardDecoder compares with image/png, at full size and averaged over squares.
func TestPNGMatchesStandardDecoder(t *testing.T) {
	for name, data := range samplePNGs(t) {
		want, err := png.Decode(bytes.NewReader(data))
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		for _, side := range []int{1, 4, 100} {
			got, err := PNG(data, side)
			w, h := want.Bounds().Dx(), want.Bounds().Dy()
			if err != nil || got.Bounds() != image.Rect(0, 0, ceilDiv(w, side), ceilDiv(h, side)) {
				t.Errorf("%s by %d: %v", name, side, err)
				continue
			}
			for y := range got.Bounds().Dy() {
				for x := range got.Bounds().Dx() {
					r, g, b := meanColor(want, x*side, y*side, (x+1)*side, (y+1)*side)
					r2, g2, b2, _ := got.At(x, y).RGBA()
					if channelDiff(r, r2) > 1 || channelDiff(g, g2) > 1 || channelDiff(b, b2) > 1 {
						t.Fatalf("%s by %d at %d,%d: %v, want %d %d %d", name, side, x, y, got.At(x, y), r>>8, g>>8, b>>8)
					}
				}
			}
		}
		for i := range len(data) - 12 { // truncate anywhere before IEND
			if _, err := PNG(data[:i], 3); err == nil {
				t.Errorf("%s: decoded although truncated to %d of %d bytes", name, i, len(data))
				break
			}
		}
	}
}

// FuzzPNG checks that no input causes a panic, and that PNG accepts what image/png accepts.
func FuzzPNG(f *testing.F) {
	for _, data := range samplePNGs(f) {
		f.Add(data)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		c, err := png.DecodeConfig(bytes.NewReader(data))
		if err != nil || c.Width*c.Height > 1<<20 {
			return
		}
		_, want := png.Decode(bytes.NewReader(data))
		if _, err := PNG(data, 3); want == nil && err != nil && err != ErrUnsupported {
			t.Errorf("error %v, but image/png decodes it", err)
		}
	})
}
