package acts

import (
	"encoding/binary"
	"image"
	"image/color"
	"image/draw"
	"math"
)

// expandVideoRange corrects a lossy WebP in place. Its samples use the range of video, in which
// black is 16 and white is 235 (ITU-R BT.601), but Go reads them as JPEG's, from 0 to 255.
func expandVideoRange(m image.Image) {
	if withAlpha, ok := m.(*image.NYCbCrA); ok {
		m = &withAlpha.YCbCr
	}
	lossy, ok := m.(*image.YCbCr)
	if !ok {
		return
	}
	luma := lookupTable(func(v float64) float64 { return (v - 16) * 255 / 219 })
	chroma := lookupTable(func(v float64) float64 { return (v-128)*255/224 + 128 })
	translate := func(plane []byte, table *[256]byte) {
		for i, v := range plane {
			plane[i] = table[v]
		}
	}
	translate(lossy.Y, luma)
	translate(lossy.Cb, chroma)
	translate(lossy.Cr, chroma)
}

func lookupTable(f func(float64) float64) *[256]byte {
	var table [256]byte
	for v := range table {
		table[v] = byte(min(max(math.Round(f(float64(v))), 0), 255))
	}
	return &table
}

// applyGamma converts a thumbnail to sRGB if its original is a PNG whose colours are described
// by a gAMA chunk alone (PNG, 11.3.2).
func applyGamma(m *image.RGBA, original []byte) {
	gamma, overridden := 0.0, false
	visitChunks(original, func(kind string, data []byte) {
		if kind == "gAMA" && len(data) == 4 {
			gamma = float64(binary.BigEndian.Uint32(data)) / 100000
		}
		overridden = overridden || kind == "sRGB" || kind == "iCCP" || kind == "cICP"
	})
	if gamma == 0 || overridden || math.Abs(gamma*2.2-1) < 0.05 { // browsers treat 1/2.2 as sRGB
		return
	}

	table := lookupTable(func(v float64) float64 {
		linear := math.Pow(v/255, 1/gamma)
		if linear <= 0.0031308 {
			return 255 * 12.92 * linear
		}
		return 255 * (1.055*math.Pow(linear, 1/2.4) - 0.055)
	})

	for i := 0; i < len(m.Pix); i += 4 {
		alpha := int(m.Pix[i+3]) // the colours are premultiplied by it
		for k := i; k < i+3 && alpha > 0; k++ {
			m.Pix[k] = byte(int(table[min(int(m.Pix[k])*255/alpha, 255)]) * alpha / 255)
		}
	}
}

// averageBlocks shrinks an image by averaging each square of factor by factor pixels. Bilinear
// scaling alone skips most pixels of a large picture, which makes lines jagged.
func averageBlocks(m image.Image, factor int) image.Image {
	b := m.Bounds()
	out := image.NewRGBA(image.Rect(0, 0, (b.Dx()+factor-1)/factor, (b.Dy()+factor-1)/factor))
	row := image.NewRGBA(image.Rect(0, 0, b.Dx(), 1))
	sums := make([][5]uint64, out.Rect.Dx()) // red, green, blue, alpha and the number of pixels
	for y := range b.Dy() {
		draw.Draw(row, row.Rect, m, b.Min.Add(image.Pt(0, y)), draw.Src)
		for x := range b.Dx() {
			sum := &sums[x/factor]
			for k, v := range row.Pix[4*x : 4*x+4] {
				sum[k] += uint64(v)
			}
			sum[4]++
		}

		if (y+1)%factor != 0 && y+1 < b.Dy() {
			continue
		}

		for x, s := range sums {
			out.SetRGBA(x, y/factor, color.RGBA{byte(s[0] / s[4]), byte(s[1] / s[4]), byte(s[2] / s[4]), byte(s[3] / s[4])})
		}
		clear(sums)
	}

	return out
}
