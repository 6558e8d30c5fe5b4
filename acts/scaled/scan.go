package scaled

import (
	"bytes"
)

// zigzag maps a coefficient's position in the stream to its position in the block.
var zigzag = [64]byte{
	0, 1, 8, 16, 9, 2, 3, 10, 17, 24, 32, 25, 18, 11, 4, 5, 12, 19, 26, 33, 40, 48, 41, 34, 27, 20, 13, 6, 7, 14, 21, 28,
	35, 42, 49, 56, 57, 50, 43, 36, 29, 22, 15, 23, 30, 37, 44, 51, 58, 59, 52, 45, 38, 31, 39, 46, 53, 60, 61, 54, 47, 55, 62, 63,
}

// scanDecoder decodes one scan of one or more components.
type scanDecoder struct {
	*jpegDecoder
	r                bitReader
	scanComponents   []*scanComponent
	from, to         int   // spectral selection: first and last coefficient
	prevShift, shift int   // successive approximation: bit position of the previous scan and of this one
	eobRun           int32 // blocks left in the current end-of-band run
	corner           [64]int8
	block            [64]int32
}

type scanComponent struct {
	*component
	dc, ac *huffmanTable
	lastDC int32 // DC coefficient of the previous block
}

// readScan reads a scan header (B.2.3) and the data that follows it.
func (d *jpegDecoder) readScan(b []byte) error {
	if len(d.components) == 0 || len(b) < 1 {
		return ErrFormat
	}

	count := int(b[0])
	if count < 1 || count > maxComponents || len(b) != 4+2*count {
		return ErrFormat
	}

	s := &scanDecoder{jpegDecoder: d, r: bitReader{b: d.b}}
	units := 0
	for i := range count {
		c := d.componentByID(b[1+2*i])
		tables := b[2+2*i]
		if c == nil || tables>>4 > 3 || tables&15 > 3 {
			return ErrFormat
		}

		for _, p := range s.scanComponents {
			if p.component == c {
				return ErrFormat
			}
		}

		units += int(c.h) * int(c.v)
		s.scanComponents = append(s.scanComponents, &scanComponent{component: c, dc: &d.codes[0][tables>>4], ac: &d.codes[1][tables&15]})
	}

	b = b[1+2*count:]
	s.to = 63
	if d.progressive {
		s.from = int(b[0])
		s.to = int(b[1])
		s.prevShift = int(b[2] >> 4)
		s.shift = int(b[2] & 15)
		if !s.validProgression() {
			return ErrFormat
		}
	}

	if len(s.scanComponents) > 1 && units > 10 {
		return ErrFormat
	}

	s.corner = cornerIndexes(d.n)
	if err := s.read(); err != nil {
		return err
	}

	d.b = d.b[min(s.r.at, len(d.b)):]
	return nil
}

// validProgression reports whether a progressive scan may select these coefficients and bits (G.1.1.1).
func (s *scanDecoder) validProgression() bool {
	if s.from > s.to || s.to > 63 {
		return false
	}
	if s.from == 0 && s.to != 0 {
		return false // DC and AC coefficients never share a scan
	}
	if s.from > 0 && len(s.scanComponents) > 1 {
		return false // AC coefficients are never interleaved
	}
	if s.prevShift != 0 && s.prevShift != s.shift+1 {
		return false // a refinement adds exactly one bit
	}
	return s.shift <= 13
}

func (d *jpegDecoder) componentByID(id byte) *component {
	for i := range d.components {
		if d.components[i].id == id {
			return &d.components[i]
		}
	}
	return nil
}

// cornerIndexes maps each coefficient, in zigzag order, to its index in the top-left n by n corner
// of the block, or to -1 if it is outside.
func cornerIndexes(n int) (at [64]int8) {
	for i, z := range zigzag {
		at[i] = -1
		if x, y := int(z)%blockSide, int(z)/blockSide; x < n && y < n {
			at[i] = int8(y*n + x)
		}
	}
	return at
}

// needed reports whether the scan must be decoded rather than skipped.
func (s *scanDecoder) needed() bool {
	for _, at := range s.corner[s.from : s.to+1] {
		if at >= 0 {
			return true
		}
	}
	return s.n > 1 // later refinement scans depend on its non-zero coefficients
}

func (s *scanDecoder) read() error {
	if !s.needed() {
		for {
			i := bytes.IndexByte(s.r.b[s.r.at:], 0xff)
			if i < 0 || s.r.at+i+1 >= len(s.r.b) {
				return ErrFormat
			}
			s.r.at += i
			if m := s.r.b[s.r.at+1]; m != 0 && m != 0xff && m&0xf8 != 0xd0 {
				return nil
			}
			s.r.at++
		}
	}

	singleComponent := len(s.scanComponents) == 1
	across, down := s.scanComponents[0].blocksWide, s.scanComponents[0].blocksHigh
	if !singleComponent {
		across, down = ceilDiv(s.width, blockSide*s.h), ceilDiv(s.height, blockSide*s.v)
	}

	for unit := range across * down {
		if s.restartInterval > 0 && unit > 0 && unit%s.restartInterval == 0 {
			if !s.r.restart() {
				return ErrFormat
			}
			s.eobRun = 0
			for _, p := range s.scanComponents {
				p.lastDC = 0
			}
		}

		x, y := unit%across, unit/across
		for _, p := range s.scanComponents {
			h, v := int(p.h), int(p.v)
			if singleComponent {
				h, v = 1, 1
			}
			for i := range h * v {
				if !s.readBlock(p, (y*v+i/h)*p.stride+x*h+i%h) {
					return ErrFormat
				}
			}
		}

		if s.r.overrun() {
			return ErrFormat
		}
	}

	return nil
}

// readBlock reads this scan's data for one block.
func (s *scanDecoder) readBlock(p *scanComponent, at int) bool {
	switch {
	case !s.progressive:
		return s.readBaselineBlock(p, at)
	case s.from == 0 && s.prevShift == 0:
		size, ok := s.r.readSymbol(p.dc)
		if !ok || size > 16 {
			return false
		}
		p.lastDC += s.r.readSigned(int(size))
		p.coefficients[at*s.n*s.n] = int16(p.lastDC << s.shift)
		return true
	case s.from == 0:
		p.coefficients[at*s.n*s.n] |= int16(s.r.readBits(1) << s.shift)
		return true
	case s.prevShift == 0:
		return s.readFirstAC(p, at)
	}

	return s.refineAC(p, at)
}

// readBaselineBlock reads a whole block and computes its samples (F.2.2).
func (s *scanDecoder) readBaselineBlock(p *scanComponent, at int) bool {
	size, ok := s.r.readSymbol(p.dc)
	if !ok || size > 16 {
		return false
	}

	p.lastDC += s.r.readSigned(int(size))
	quant := &s.quant[p.table]
	b := s.block[:s.n*s.n]
	clear(b)
	b[0] = p.lastDC * quant[0]

	flat := true
	for k := 1; k < 64; k++ {
		x, ok := s.r.readSymbol(p.ac)
		if !ok {
			return false
		}

		if x&15 == 0 {
			if x != 0xf0 {
				break
			}
			k += 15
			continue
		}

		if k += int(x >> 4); k > 63 { // tolerated, as in image/jpeg
			break
		}

		value := s.r.readSigned(int(x & 15))
		if to := s.corner[k]; to >= 0 {
			b[to], flat = value*quant[k], false
		}
	}

	s.idct.transform(b, p.plane, at, p.stride, flat)
	return true
}

// readFirstAC reads the high bits of a band of AC coefficients (G.1.2.2).
func (s *scanDecoder) readFirstAC(p *scanComponent, at int) bool {
	if s.eobRun > 0 {
		s.eobRun--
		return true
	}

	for k := s.from; k <= s.to; k++ {
		x, ok := s.r.readSymbol(p.ac)
		if !ok {
			return false
		}

		if x&15 == 0 {
			if x != 0xf0 {
				s.eobRun = 1<<(x>>4) - 1 + s.r.readBits(int(x>>4))
				break
			}
			k += 15
			continue
		}

		if k += int(x >> 4); k > s.to {
			break
		}
		s.setCoefficient(p, at, k, s.r.readSigned(int(x&15))<<s.shift)
	}

	return true
}

func (s *scanDecoder) setCoefficient(p *scanComponent, at, k int, value int32) {
	p.nonZero[at] |= 1 << k
	if to := s.corner[k]; to >= 0 {
		p.coefficients[at*s.n*s.n+int(to)] = int16(value)
	}
}

// refineAC reads one more bit of each non-zero coefficient, and the coefficients that become
// non-zero (G.1.2.3).
func (s *scanDecoder) refineAC(p *scanComponent, at int) bool {
	k := s.from
	if s.eobRun == 0 {
		for ; k <= s.to; k++ {
			x, ok := s.r.readSymbol(p.ac)
			if !ok || x&15 > 1 {
				return false
			}

			var value int32
			if x&15 == 1 {
				value = (s.r.readBits(1)*2 - 1) << s.shift
			} else if x != 0xf0 {
				s.eobRun = 1<<(x>>4) + s.r.readBits(int(x>>4))
				break
			}

			if k = s.refineNonZero(p, at, k, int(x>>4)); k > s.to {
				return value == 0
			}

			if value != 0 {
				s.setCoefficient(p, at, k, value)
			}
		}
	}

	if s.eobRun > 0 {
		s.eobRun--
		s.refineNonZero(p, at, k, 64)
	}

	return true
}

// refineNonZero reads a correction bit for each non-zero coefficient from k on, until it has
// skipped the given number of zeros.
func (s *scanDecoder) refineNonZero(p *scanComponent, at, k, zeros int) int {
	known := p.nonZero[at]
	for ; k <= s.to; k++ {
		if known>>k&1 == 0 {
			if zeros == 0 {
				break
			}
			zeros--
			if known>>k == 0 { // no non-zero coefficient is left
				n := min(zeros, s.to-k)
				k, zeros = k+n, zeros-n
			}
			continue
		}

		if s.r.readBits(1) == 0 {
			continue
		}

		if to := s.corner[k]; to >= 0 {
			w := &p.coefficients[at*s.n*s.n+int(to)]
			if *w >= 0 {
				*w += 1 << s.shift
			} else {
				*w -= 1 << s.shift
			}
		}
	}

	return k
}

// finishProgressive computes the samples of a progressive JPEG after its last scan.
func (d *jpegDecoder) finishProgressive() {
	corner := cornerIndexes(d.n)
	var block [64]int32
	for i := range d.components {
		c := &d.components[i]
		b := block[:d.n*d.n]
		var quant [64]int32
		for k, to := range corner {
			if to >= 0 {
				quant[to] = d.quant[c.table][k]
			}
		}

		for at := range c.stride * c.rows {
			var acBits int32
			for k, x := range c.coefficients[at*len(b) : (at+1)*len(b)] {
				b[k] = int32(x) * quant[k]
				if k > 0 {
					acBits |= b[k]
				}
			}
			d.idct.transform(b, c.plane, at, c.stride, acBits == 0)
		}

		c.coefficients, c.nonZero = nil, nil
	}
}
