package scaled

import (
	"bytes"
	"errors"
	"image"
	"image/jpeg"
	"os"
	"path/filepath"
	"testing"
)

// sampleJPEGs returns a JPEG of each kind. The files were made from one image by cjpeg of
// libjpeg-turbo 2.1.5.
func sampleJPEGs(t testing.TB) map[string][]byte {
	t.Helper()
	files, err := filepath.Glob("testdata/*.jpg")
	if err != nil || len(files) < 9 {
		t.Fatalf("%v, %v", files, err)
	}
	all := map[string][]byte{"ycck.jpg": cmykJPEG(2), "cmyk.jpg": cmykJPEG(0)}
	for _, f := range files {
		b, err := os.ReadFile(f)
		if err != nil {
			t.Fatal(err)
		}
		all[filepath.Base(f)] = b
	}
	return all
}

// cmykJPEG returns a four-component JPEG of 16 by 8 pixels, with one flat colour per block.
func cmykJPEG(transform byte) []byte {
	var b bytes.Buffer
	b.WriteString("\xff\xd8\xff\xee\x00\x0eAdobe\x00\x64\x00\x00\x00\x00")
	b.WriteByte(transform)
	b.WriteString("\xff\xdb\x00\x43\x00" + string(bytes.Repeat([]byte{8}, 64)))
	b.WriteString("\xff\xc0\x00\x14\x08\x00\x08\x00\x10\x04\x01\x11\x00\x02\x11\x00\x03\x11\x00\x04\x11\x00")
	b.WriteString("\xff\xc4\x00\x14\x00\x01" + string(make([]byte, 15)) + "\x06") // code 0: six bits follow
	b.WriteString("\xff\xc4\x00\x14\x10\x01" + string(make([]byte, 15)) + "\x00") // code 0: end of block
	b.WriteString("\xff\xda\x00\x0e\x04\x01\x00\x02\x00\x03\x00\x04\x00\x00\x3f\x00")
	bits, n := uint64(0), 0
	for _, value := range []uint64{60, 10, 35, 50, 3, 40, 33, 20} {
		bits, n = bits<<8|value<<1, n+8
	}
	for ; n > 0; n -= 8 {
		x := byte(bits >> (n - 8))
		if b.WriteByte(x); x == 0xff {
			b.WriteByte(0)
		}
	}
	b.WriteString("\xff\xd9")
	return b.Bytes()
}

func channelDiff(a, b uint32) int { return max(int(a>>8)-int(b>>8), int(b>>8)-int(a>>8)) }

func TestJPEGMatchesStandardDecoder(t *testing.T) {
	for name, data := range sampleJPEGs(t) {
		want, err := jpeg.Decode(bytes.NewReader(data))
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		got, err := JPEG(data, 8)
		if err != nil || got.Bounds() != want.Bounds() {
			t.Errorf("%s: %v, %v", name, got, err)
			continue
		}
		worst := 0
		for y := range want.Bounds().Dy() {
			for x := range want.Bounds().Dx() {
				r, g, b, _ := want.At(x, y).RGBA()
				r2, g2, b2, a := got.At(x, y).RGBA()
				worst = max(worst, channelDiff(r, r2), channelDiff(g, g2), channelDiff(b, b2))
				if a != 0xffff || got.RGBA64At(x, y).R != uint16(r2) {
					t.Fatalf("%s at %d,%d: %v, %v", name, x, y, got.At(x, y), got.RGBA64At(x, y))
				}
			}
		}
		if worst > 5 {
			t.Errorf("%s: differs by up to %d of 255, want at most 5", name, worst)
		}
	}
}

// TestScaledJPEGApproximatesMean checks that each sample is close to the mean of the pixels that it
// covers.
func TestScaledJPEGApproximatesMean(t *testing.T) {
	for name, data := range sampleJPEGs(t) {
		full, err := jpeg.Decode(bytes.NewReader(data))
		if err != nil {
			t.Fatal(err)
		}
		for _, n := range []int{1, 2, 3, 4, 6} {
			m, err := JPEG(data, n)
			w, h := full.Bounds().Dx(), full.Bounds().Dy()
			if err != nil || m.Bounds() != image.Rect(0, 0, (w*n+7)/8, (h*n+7)/8) {
				t.Errorf("%s at %d: %v, %v", name, n, m, err)
				continue
			}
			sum, count := 0, 0 // compare brightness, which has a higher resolution than colour
			for y := range h * n / 8 {
				for x := range w * n / 8 {
					r, g, b, _ := m.At(x, y).RGBA()
					r2, g2, b2 := meanColor(full, x*8/n, y*8/n, (x*8+7)/n+1, (y*8+7)/n+1)
					sum, count = sum+channelDiff(brightness(r, g, b), brightness(r2, g2, b2)), count+1
				}
			}
			if sum > 6*count {
				t.Errorf("%s at %d: mean difference = %d of 255, want at most 6", name, n, sum/count)
			}
		}
	}
}

func brightness(r, g, b uint32) uint32 { return (r*3 + g*6 + b) / 10 }

func meanColor(m image.Image, x0, y0, x1, y1 int) (r, g, b uint32) {
	var n uint32
	for y := y0; y < min(y1, m.Bounds().Dy()); y++ {
		for x := x0; x < min(x1, m.Bounds().Dx()); x++ {
			r1, g1, b1, _ := m.At(x, y).RGBA()
			r, g, b, n = r+r1, g+g1, b+b1, n+1
		}
	}
	return r / n, g / n, b / n
}

// TestProgressiveRestartMarkers checks that restart markers do not change the result. image/jpeg
// cannot decode this file.
func TestProgressiveRestartMarkers(t *testing.T) {
	data, err := os.ReadFile("testdata/restarts/progressive-422.jpg")
	if err != nil {
		t.Fatal(err)
	}
	for _, n := range []int{1, 3, 8} {
		want, err := JPEG(sampleJPEGs(t)["progressive-422.jpg"], n)
		got, err2 := JPEG(data, n)
		if err != nil || err2 != nil {
			t.Fatalf("at %d: %v, %v", n, err, err2)
		}
		for i, c := range want.components {
			if !bytes.Equal(c.plane, got.components[i].plane) {
				t.Errorf("at %d: component %d differs", n, i)
			}
		}
	}
}

func TestCostCountsSamplesAndCoefficients(t *testing.T) {
	all := sampleJPEGs(t)
	for name, want := range map[string][2]int64{
		"baseline-420.jpg":    {120, 480},
		"baseline-444.jpg":    {210, 840},
		"progressive-444.jpg": {630, 4200},
		"grey.jpg":            {70, 280},
	} {
		for i, n := range []int{1, 2} {
			if got, err := Cost(all[name], n); got != want[i] || err != nil {
				t.Errorf("%s at %d: %d, %v; want %d", name, n, got, err, want[i])
			}
		}
	}
}

func TestTruncatedOrUnsupportedJPEGFails(t *testing.T) {
	for name, data := range sampleJPEGs(t) {
		for i := 0; i < len(data)-2; i += 7 {
			for _, n := range []int{1, 4} {
				if m, err := JPEG(data[:i], n); err == nil {
					t.Fatalf("%s truncated to %d of %d bytes: decoded as %v, want an error", name, i, len(data), m.Bounds())
				}
			}
		}
	}
	for _, marker := range []byte{0xc3, 0xc9, 0xc5} {
		data := bytes.Clone(sampleJPEGs(t)["grey.jpg"])
		data[bytes.Index(data, []byte{0xff, 0xc0})+1] = marker
		if _, err := JPEG(data, 1); !errors.Is(err, ErrUnsupported) {
			t.Errorf("frame %x: %v", marker, err)
		}
	}
}

// FuzzJPEG checks that no input causes a panic, and that the result has the size in the header.
func FuzzJPEG(f *testing.F) {
	for _, data := range sampleJPEGs(f) {
		f.Add(data, byte(3))
	}
	f.Fuzz(func(t *testing.T, data []byte, n byte) {
		side := int(n%8) + 1
		if cost, err := Cost(data, 8); err != nil || cost > 1<<20 || bytes.Count(data, []byte{0xff, 0xda}) > 10 {
			return
		}
		m, err := JPEG(data, side)
		if err != nil {
			return
		}
		c, err := jpeg.DecodeConfig(bytes.NewReader(data))
		if err == nil && m.Bounds() != image.Rect(0, 0, ceilDiv(c.Width*side, 8), ceilDiv(c.Height*side, 8)) { // image/jpeg fails on variants that it does not support
			t.Errorf("bounds = %v, want them to match %v", m.Bounds(), c)
		}
		m.At(m.Bounds().Dx()-1, m.Bounds().Dy()-1)
	})
}
