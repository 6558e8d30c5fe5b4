// Package scaled decodes photos at a reduced size, using only the memory that the smaller image
// needs.
//
// Each 8 by 8 block of a JPEG is decoded to between 1 by 1 and 8 by 8 samples, from the same number
// of coefficients. The package supports the same files as image/jpeg: 8-bit, baseline or
// progressive, Huffman-coded (ITU T.81), in grey, YCbCr, RGB or CMYK. It makes one pass over the
// image per scan. A PNG is reduced row by row, by averaging squares of pixels.
//
// Truncated input is an error.
package scaled

import (
	"encoding/binary"
	"errors"
)

// Decoding errors. JPEG returns neither for a file that image/jpeg can read.
var (
	ErrFormat      = errors.New("invalid or corrupt image")
	ErrUnsupported = errors.New("unsupported image variant")
)

const (
	blockSide     = 8
	maxComponents = 4
)

// component is one luma or colour channel.
type component struct {
	id, h, v, table        byte // h and v are the sampling factors
	blocksWide, blocksHigh int  // blocks that cover the image
	stride, rows           int  // blocks, rounded up to whole MCUs
	plane                  []byte
	coefficients           []int16  // of a progressive JPEG, kept until all scans are read
	nonZero                []uint64 // per block, a bit mask of its non-zero coefficients
}

type jpegDecoder struct {
	b               []byte // unread input
	n               int    // output samples per side of a block
	width, height   int
	progressive     bool
	components      []component
	h, v            int // largest sampling factors
	quant           [4][64]int32
	codes           [2][4]huffmanTable
	restartInterval int // MCUs between restart markers
	jfif            bool
	adobe           int // Adobe colour transform, or -1 if absent
	idct            inverseDCT
	scanned         bool
}

// nextSegment reads the next marker and its body, skipping any bytes between segments.
func (d *jpegDecoder) nextSegment() (marker byte, body []byte, err error) {
	for {
		i := 0
		for i < len(d.b) && d.b[i] != 0xff {
			i++
		}

		for i < len(d.b) && d.b[i] == 0xff {
			i++
		}
		if i >= len(d.b) {
			return 0, nil, ErrFormat
		}

		marker, d.b = d.b[i], d.b[i+1:]
		standalone := marker == 1 || (0xd0 <= marker && marker <= 0xd8) // a marker without a body
		if marker == 0 || standalone {
			continue
		}

		if marker == 0xd9 {
			return marker, nil, nil
		}
		if len(d.b) < 2 {
			return 0, nil, ErrFormat
		}

		n := int(binary.BigEndian.Uint16(d.b))
		if n < 2 || n > len(d.b) {
			return 0, nil, ErrFormat
		}

		body, d.b = d.b[2:n], d.b[n:]
		return marker, body, nil
	}
}

// readFrameHeader reads the image size and the components (B.2.2).
func (d *jpegDecoder) readFrameHeader(b []byte) error {
	if len(b) < 6 || len(b) != 6+3*int(b[5]) || d.components != nil {
		return ErrFormat
	}
	if precision := b[0]; precision != 8 {
		return ErrUnsupported
	}
	if n := b[5]; n != 1 && n != 3 && n != maxComponents {
		return ErrUnsupported
	}

	d.height, d.width = int(binary.BigEndian.Uint16(b[1:])), int(binary.BigEndian.Uint16(b[3:]))
	if d.height == 0 || d.width == 0 {
		return ErrUnsupported
	}

	for b = b[6:]; len(b) > 0; b = b[3:] {
		c := component{id: b[0], h: b[1] >> 4, v: b[1] & 15, table: b[2]}
		if !validSamplingFactor(c.h) || !validSamplingFactor(c.v) || c.table > 3 {
			return ErrFormat
		}
		d.h, d.v = max(d.h, int(c.h)), max(d.v, int(c.v))
		d.components = append(d.components, c)
	}

	if len(d.components) == 1 { // a single component is never interleaved, whatever its sampling factors
		d.components[0].h = 1
		d.components[0].v = 1
		d.h = 1
		d.v = 1
	}

	across, down := ceilDiv(d.width, blockSide*d.h), ceilDiv(d.height, blockSide*d.v)
	for i := range d.components {
		c := &d.components[i]
		c.stride, c.rows = across*int(c.h), down*int(c.v)
		c.blocksWide = ceilDiv(ceilDiv(d.width*int(c.h), d.h), blockSide)
		c.blocksHigh = ceilDiv(ceilDiv(d.height*int(c.v), d.v), blockSide)
	}

	return nil
}

func validSamplingFactor(f byte) bool { return 1 <= f && f <= 4 }

func ceilDiv(a, b int) int { return (a + b - 1) / b }

// cost returns the memory in bytes for the samples and any buffered coefficients.
func (d *jpegDecoder) cost() (bytes int64) {
	for _, c := range d.components {
		perBlock := d.n * d.n
		if d.progressive {
			perBlock += 2 * d.n * d.n
			if d.n > 1 {
				perBlock += 8
			}
		}
		bytes += int64(c.stride) * int64(c.rows) * int64(perBlock)
	}
	return bytes
}

func (d *jpegDecoder) allocate() {
	for i := range d.components {
		c := &d.components[i]
		blocks := c.stride * c.rows
		c.plane = make([]byte, blocks*d.n*d.n)
		if d.progressive {
			c.coefficients = make([]int16, blocks*d.n*d.n)
			if d.n > 1 {
				c.nonZero = make([]uint64, blocks)
			}
		}
	}
}

// Cost returns how many bytes of memory JPEG needs for the same arguments.
func Cost(data []byte, n int) (int64, error) {
	d := &jpegDecoder{b: data, n: n}
	for {
		marker, body, err := d.nextSegment()
		switch {
		case err != nil:
			return 0, err
		case marker == 0xd9 || marker == 0xda:
			return 0, ErrFormat
		case 0xc0 <= marker && marker <= 0xc2:
			d.progressive = marker == 0xc2
			err = d.readFrameHeader(body)
			return d.cost(), err
		}
	}
}

// JPEG decodes a JPEG at n/8 of its width and height, for n from 1 to 8.
func JPEG(data []byte, n int) (*Picture, error) {
	if len(data) < 2 || data[0] != 0xff || data[1] != 0xd8 {
		return nil, ErrFormat
	}
	d := &jpegDecoder{b: data, n: n, adobe: -1, idct: newInverseDCT(n)}
	for {
		marker, body, err := d.nextSegment()
		if err != nil {
			return nil, err
		}
		if marker == 0xd9 {
			return d.picture()
		}
		if err := d.processSegment(marker, body); err != nil {
			return nil, err
		}
	}
}

// processSegment applies one segment to the decoder's state.
func (d *jpegDecoder) processSegment(marker byte, body []byte) error {
	switch marker {
	case 0xc0, 0xc1, 0xc2:
		d.progressive = marker == 0xc2
		if err := d.readFrameHeader(body); err != nil {
			return err
		}
		d.allocate()
	case 0xc4:
		return d.readHuffmanTables(body)
	case 0xdb:
		return d.readQuantTables(body)
	case 0xdd:
		if len(body) != 2 {
			return ErrFormat
		}
		d.restartInterval = int(binary.BigEndian.Uint16(body))
	case 0xda:
		d.scanned = true
		return d.readScan(body)
	case 0xe0:
		if len(body) >= 5 && string(body[:5]) == "JFIF\x00" {
			d.jfif = true
		}
	case 0xee:
		if len(body) >= 12 && string(body[:5]) == "Adobe" {
			d.adobe = int(body[11])
		}
	default:
		if marker < 0xc0 || (marker > 0xc2 && marker < 0xd0) { // lossless, arithmetic, hierarchical
			return ErrUnsupported
		}
	}

	return nil
}

// readQuantTables reads quantization tables, which are in zigzag order (B.2.4.1).
func (d *jpegDecoder) readQuantTables(b []byte) error {
	for len(b) > 0 {
		table, wide := b[0]&15, int(b[0]>>4)
		if table > 3 || wide > 1 || len(b) < 1+64*(1+wide) {
			return ErrFormat
		}
		b = b[1:]
		for i := range 64 {
			if wide == 1 {
				d.quant[table][i], b = int32(binary.BigEndian.Uint16(b)), b[2:]
			} else {
				d.quant[table][i], b = int32(b[0]), b[1:]
			}
		}
	}
	return nil
}
