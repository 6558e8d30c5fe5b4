package scaled

import (
	"bytes"
	"compress/zlib"
	"encoding/binary"
	"image"
	"io"
)

// chunkReader reads the chunks of a PNG. It does not verify their CRCs, because the zlib checksum
// covers all of the image data.
type chunkReader struct {
	b    []byte
	data []byte // unread part of the current chunk
}

func (c *chunkReader) next() (kind string, data []byte, err error) {
	const chunkOverhead = 12 // length, type and CRC
	if len(c.b) < chunkOverhead {
		return "", nil, ErrFormat
	}
	n := int64(binary.BigEndian.Uint32(c.b))
	if n > int64(len(c.b)-chunkOverhead) {
		return "", nil, ErrFormat
	}
	kind = string(c.b[4:8])
	data = c.b[8 : 8+n]
	c.b = c.b[n+chunkOverhead:]
	return kind, data, nil
}

// Read reads the image data, which may be split across chunks at any point.
func (c *chunkReader) Read(p []byte) (int, error) {
	for len(c.data) == 0 {
		kind, data, err := c.next()
		if err != nil {
			return 0, err
		}
		if kind != "IDAT" {
			return 0, io.EOF
		}
		c.data = data
	}
	n := copy(p, c.data)
	c.data = c.data[n:]
	return n, nil
}

// PNG colour types (PNG, 11.2.2).
const (
	pngGrey, pngColour, pngPalette, pngGreyAlpha, pngAlpha = 0, 2, 3, 4, 6
)

type pngDecoder struct {
	width, height, depth, kind int
	palette                    [256][4]byte
	transparent                []byte // the colour that is transparent, if any
}

// PNG decodes a non-interlaced PNG row by row. Each output pixel is the average of a square of side
// by side input pixels. Only the output and a few rows are held in memory.
func PNG(data []byte, side int) (*image.RGBA, error) {
	const signature, headerSize = 8, 13
	if len(data) < signature {
		return nil, ErrFormat
	}

	c := &chunkReader{b: data[signature:]}
	kind, b, err := c.next()
	if err != nil || kind != "IHDR" || len(b) != headerSize {
		return nil, ErrFormat
	}

	d := &pngDecoder{width: int(binary.BigEndian.Uint32(b)), height: int(binary.BigEndian.Uint32(b[4:])), depth: int(b[8]), kind: int(b[9])}
	if b[12] != 0 {
		return nil, ErrUnsupported
	}
	if !d.valid() {
		return nil, ErrFormat
	}

	for i := range d.palette {
		d.palette[i] = [4]byte{0, 0, 0, 255}
	}

	for {
		if kind, b, err = c.next(); err != nil {
			return nil, err
		}

		switch {
		case kind == "IDAT":
			c.data = b
			return d.decodeRows(c, side)
		case kind == "PLTE":
			for i := 0; i < 256 && len(b) >= 3; i, b = i+1, b[3:] {
				copy(d.palette[i][:3], b)
			}
		case kind == "tRNS" && d.kind == pngPalette:
			for i := 0; i < min(256, len(b)); i++ {
				d.palette[i][3] = b[i]
			}
		case kind == "tRNS" && d.isTransparentColour(b):
			d.transparent = b
		}
	}
}

// isTransparentColour reports whether the body of a tRNS chunk is one colour, with two bytes for each
// of the image's channels.
func (d *pngDecoder) isTransparentColour(b []byte) bool {
	switch d.kind {
	case pngGrey:
		return len(b) == 2
	case pngColour:
		return len(b) == 6
	}
	return false
}

func (d *pngDecoder) valid() bool {
	if d.width < 1 || d.height < 1 || d.width > 1<<24 {
		return false
	}
	switch d.kind {
	case pngGrey:
		return d.depth == 1 || d.depth == 2 || d.depth == 4 || d.depth == 8 || d.depth == 16
	case pngPalette:
		return d.depth == 1 || d.depth == 2 || d.depth == 4 || d.depth == 8
	case pngColour, pngGreyAlpha, pngAlpha:
		return d.depth == 8 || d.depth == 16
	}
	return false
}

func (d *pngDecoder) decodeRows(from io.Reader, side int) (*image.RGBA, error) {
	z, err := zlib.NewReader(from)
	if err != nil {
		return nil, ErrFormat
	}
	defer z.Close()

	bits := d.depth * map[int]int{pngGrey: 1, pngPalette: 1, pngColour: 3, pngGreyAlpha: 2, pngAlpha: 4}[d.kind]
	row, above := make([]byte, 1+ceilDiv(d.width*bits, 8)), make([]byte, 1+ceilDiv(d.width*bits, 8))
	m := image.NewRGBA(image.Rect(0, 0, ceilDiv(d.width, side), ceilDiv(d.height, side)))
	sums := make([]uint64, 4*m.Rect.Dx())
	for y := range d.height {
		if _, err := io.ReadFull(z, row); err != nil || !unfilter(row, above, max(1, bits/8)) {
			return nil, ErrFormat
		}

		for x := range d.width {
			p := d.pixel(row[1:], x)
			alpha, s := uint64(p[3]), sums[x/side*4:]
			s[0] += uint64(p[0]) * alpha
			s[1] += uint64(p[1]) * alpha
			s[2] += uint64(p[2]) * alpha
			s[3] += 255 * alpha
		}

		if high := y%side + 1; high == side || y == d.height-1 {
			for i, sum := range sums {
				wide := min(side, d.width-i/4*side)
				m.Pix[y/side*m.Stride+i] = byte(sum / 255 / uint64(wide*high))
			}
			clear(sums)
		}

		row, above = above, row
	}

	if _, err := io.ReadFull(z, row[:1]); err != io.EOF { // reaching EOF verifies the checksum
		return nil, ErrFormat
	}

	return m, nil
}

// unfilter reverses the filter of a row (PNG, 9.2). n is the number of bytes per pixel.
func unfilter(row, above []byte, n int) bool {
	filter := row[0]
	row[0] = 0
	row, above = row[1:], above[1:]
	switch filter {
	case 0:
	case 1:
		for i := n; i < len(row); i++ {
			row[i] += row[i-n]
		}
	case 2:
		for i := range row {
			row[i] += above[i]
		}
	case 3:
		for i := range row {
			left := 0
			if i >= n {
				left = int(row[i-n])
			}
			row[i] += byte((left + int(above[i])) / 2)
		}
	case 4:
		for i := range row {
			left, corner := 0, 0
			if i >= n {
				left, corner = int(row[i-n]), int(above[i-n])
			}
			row[i] += paeth(left, int(above[i]), corner)
		}
	default:
		return false
	}

	return true
}

// paeth returns the neighbour that is closest to left + above - corner (PNG, 9.4).
func paeth(left, above, corner int) byte {
	a, b := above-corner, left-corner
	c := max(a+b, -a-b)
	a, b = max(a, -a), max(b, -b)
	switch {
	case a <= b && a <= c:
		return byte(left)
	case b <= c:
		return byte(above)
	}
	return byte(corner)
}

// pixel returns pixel x of a row as 8-bit red, green, blue and alpha.
func (d *pngDecoder) pixel(row []byte, x int) [4]byte {
	if d.depth < 8 {
		pixelsPerByte := 8 / d.depth
		v := row[x/pixelsPerByte] >> (8 - d.depth*(x%pixelsPerByte+1)) & (1<<d.depth - 1)
		if d.kind == pngPalette {
			return d.palette[v]
		}
		grey := byte(int(v) * 255 / (1<<d.depth - 1))
		return [4]byte{grey, grey, grey, d.alpha([]byte{0, v})}
	}

	sampleSize := d.depth / 8
	at := func(samples int) []byte { return row[x*samples*sampleSize : (x+1)*samples*sampleSize] }
	switch d.kind {
	case pngPalette:
		return d.palette[row[x]]
	case pngGrey:
		b := at(1)
		return [4]byte{b[0], b[0], b[0], d.alpha(b)}
	case pngGreyAlpha:
		b := at(2)
		return [4]byte{b[0], b[0], b[0], b[sampleSize]}
	case pngColour:
		b := at(3)
		return [4]byte{b[0], b[sampleSize], b[2*sampleSize], d.alpha(b)}
	}

	b := at(4)
	return [4]byte{b[0], b[sampleSize], b[2*sampleSize], b[3*sampleSize]}
}

// alpha returns the opacity of a pixel without an alpha channel. Only the tRNS colour is
// transparent.
func (d *pngDecoder) alpha(b []byte) byte {
	if d.transparent == nil {
		return 255
	}
	if 2*len(b) == len(d.transparent) { // 8-bit samples, which tRNS stores as 16 bits
		for i, v := range b {
			if d.transparent[2*i] != 0 || d.transparent[2*i+1] != v {
				return 255
			}
		}
		return 0
	}
	if bytes.Equal(b, d.transparent) {
		return 0
	}
	return 255
}
