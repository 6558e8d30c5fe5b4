package scaled

import (
	"image"
	"image/color"
	"math"
)

// inverseDCT is an n-point inverse discrete cosine transform (A.3.3), scaled to give the same
// brightness as the 8-point transform.
type inverseDCT struct {
	n     int
	scale [64]float32
}

func newInverseDCT(n int) inverseDCT {
	w := inverseDCT{n: n}
	for x := range n {
		for k := range n {
			norm := math.Sqrt(2 / float64(n))
			if k == 0 {
				norm = math.Sqrt(1 / float64(n))
			}
			w.scale[x*n+k] = float32(norm * math.Sqrt(float64(n)/blockSide) * math.Cos(float64(2*x+1)*float64(k)*math.Pi/float64(2*n)))
		}
	}
	return w
}

// transform writes the samples of block number at into a plane that is stride blocks wide. flat
// means that only the DC coefficient is set.
func (d *inverseDCT) transform(b []int32, plane []byte, at, stride int, flat bool) {
	n := d.n
	out := plane[(at/stride*n*stride+at%stride)*n:]
	if flat {
		x := clampSample(float32(b[0]) / blockSide)
		for y := range n {
			for i := range n {
				out[y*n*stride+i] = x
			}
		}
		return
	}

	var columns [64]float32
	for y := range n { // transform the columns first
		scale := d.scale[y*n : y*n+n]
		for k, s := range scale {
			for x, v := range b[k*n : k*n+n] {
				columns[y*n+x] += s * float32(v)
			}
		}
	}

	for y := range n {
		row := columns[y*n : y*n+n]
		for x := range n {
			var sum float32
			for k, s := range d.scale[x*n : x*n+n] {
				sum += s * row[k]
			}
			out[y*n*stride+x] = clampSample(sum)
		}
	}
}

func clampSample(x float32) byte { return byte(min(max(x+128.5, 0), 255)) }

// Picture is a decoded JPEG. It converts colours to RGB on access.
type Picture struct {
	components []component
	n          int
	h, v       int
	bounds     image.Rectangle
	ycbcr      bool // the components are YCbCr rather than RGB
}

func (d *jpegDecoder) picture() (*Picture, error) {
	if !d.scanned {
		return nil, ErrFormat
	}

	if d.progressive {
		d.finishProgressive()
	}

	p := &Picture{
		components: d.components,
		n:          d.n,
		h:          d.h,
		v:          d.v,
		bounds:     image.Rect(0, 0, ceilDiv(d.width*d.n, blockSide), ceilDiv(d.height*d.n, blockSide)),
	}

	switch len(d.components) {
	case 3: // same rules as image/jpeg
		namedRGB := d.components[0].id == 'R' && d.components[1].id == 'G' && d.components[2].id == 'B'
		declaresRGB := d.adobe == 0 || namedRGB
		p.ycbcr = d.jfif || !declaresRGB // JFIF is always YCbCr
	case maxComponents:
		if d.adobe < 0 {
			return nil, ErrUnsupported
		}
		p.ycbcr = d.adobe != 0
	}

	return p, nil
}

// Bounds implements image.Image.
func (p *Picture) Bounds() image.Rectangle { return p.bounds }

// ColorModel implements image.Image.
func (p *Picture) ColorModel() color.Model { return color.RGBAModel }

// At implements image.Image.
func (p *Picture) At(x, y int) color.Color { return p.rgba(x, y) }

// RGBA64At implements image.RGBA64Image.
func (p *Picture) RGBA64At(x, y int) color.RGBA64 {
	c := p.rgba(x, y)
	return color.RGBA64{R: uint16(c.R) * 257, G: uint16(c.G) * 257, B: uint16(c.B) * 257, A: 0xffff}
}

func (p *Picture) rgba(x, y int) color.RGBA {
	if !(image.Point{X: x, Y: y}).In(p.bounds) {
		return color.RGBA{}
	}

	var s [maxComponents]byte
	for i := range p.components {
		c := &p.components[i]
		s[i] = c.plane[y*int(c.v)/p.v*c.stride*p.n+x*int(c.h)/p.h]
	}

	if len(p.components) == 1 {
		return color.RGBA{s[0], s[0], s[0], 255}
	}

	if p.ycbcr {
		s[0], s[1], s[2] = color.YCbCrToRGB(s[0], s[1], s[2])
	}

	if len(p.components) == maxComponents { // Adobe stores CMYK inverted
		for i := range 3 {
			if p.ycbcr {
				s[i] = 255 - s[i]
			}
			s[i] = byte(int(s[i]) * int(s[3]) / 255)
		}
	}

	return color.RGBA{s[0], s[1], s[2], 255}
}
