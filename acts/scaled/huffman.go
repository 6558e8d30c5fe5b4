package scaled

// huffmanTable decodes the symbols of one Huffman table (ITU T.81, annex C and F.2.2.3).
type huffmanTable struct {
	lookup      [256]uint16 // indexed by the next 8 bits: length<<8 | value, or 0 for a longer code
	values      [256]byte
	maxCode     [16]int32 // largest code of each length, or -1 if there is none
	valueOffset [16]int32 // index of the first value of each length, minus its code
}

func (d *jpegDecoder) readHuffmanTables(b []byte) error {
	for len(b) > 0 {
		if len(b) < 17 || b[0]>>4 > 1 || b[0]&15 > 3 {
			return ErrFormat
		}
		n := 0
		for _, x := range b[1:17] {
			n += int(x)
		}
		if n == 0 || n > 256 || len(b) < 17+n {
			return ErrFormat
		}
		if !d.codes[b[0]>>4][b[0]&15].build(b[1:17], b[17:17+n]) {
			return ErrFormat
		}
		b = b[17+n:]
	}
	return nil
}

func (h *huffmanTable) build(counts, values []byte) bool {
	*h = huffmanTable{}
	copy(h.values[:], values)

	code, index := int32(0), int32(0)
	for i, count := range counts {
		n := int32(count)
		h.valueOffset[i], h.maxCode[i] = index-code, code+n-1
		if n == 0 {
			h.maxCode[i] = -1
		}

		if code+n > 1<<(i+1) {
			return false
		}

		for range n {
			if i < 8 {
				from := code << (7 - i)
				for x := range int32(1) << (7 - i) {
					h.lookup[from+x] = uint16(i+1)<<8 | uint16(h.values[index])
				}
			}
			code, index = code+1, index+1
		}
		code <<= 1
	}

	return true
}

// bitReader reads the bits of a scan. Past the end it returns zeros, and overrun reports true.
type bitReader struct {
	b       []byte
	at      int
	acc     uint64 // buffered bits, most significant first
	n       int    // number of buffered bits
	padding int    // number of zero bits added past the end
}

func (r *bitReader) fill() {
	for r.n <= 56 {
		var x byte
		switch {
		case r.at >= len(r.b) || r.atMarker():
			r.padding += 8
		case r.b[r.at] == 0xff:
			x = 0xff
			r.at += 2
		default:
			x = r.b[r.at]
			r.at++
		}
		r.acc |= uint64(x) << (56 - r.n)
		r.n += 8
	}
}

// atMarker reports whether the next byte, which must exist, starts a marker. In data, 0xff is
// followed by 0.
func (r *bitReader) atMarker() bool {
	return r.b[r.at] == 0xff && (r.at+1 >= len(r.b) || r.b[r.at+1] != 0)
}

// overrun reports whether bits past the end of the scan were read.
func (r *bitReader) overrun() bool { return r.padding > r.n }

// restart resets the reader and skips the next restart marker (F.2.2.5).
func (r *bitReader) restart() bool {
	r.acc, r.n, r.padding = 0, 0, 0
	for r.at+1 < len(r.b) && r.b[r.at] == 0xff && r.b[r.at+1] == 0xff {
		r.at++
	}
	if r.at+1 >= len(r.b) || r.b[r.at] != 0xff || r.b[r.at+1]&0xf8 != 0xd0 {
		return false
	}
	r.at += 2
	return true
}

func (r *bitReader) readBits(n int) int32 {
	if n == 0 {
		return 0
	}
	if r.n < n {
		r.fill()
	}
	x := int32(r.acc >> (64 - n))
	r.acc, r.n = r.acc<<n, r.n-n
	return x
}

// readSigned reads an n-bit value, where the lower half of the range is negative (F.2.2.1).
func (r *bitReader) readSigned(n int) int32 {
	x := r.readBits(n)
	if n > 0 && x < 1<<(n-1) {
		x += -1<<n + 1
	}
	return x
}

func (r *bitReader) readSymbol(h *huffmanTable) (byte, bool) {
	if r.n < 16 {
		r.fill()
	}
	if q := h.lookup[r.acc>>56]; q != 0 {
		n := int(q >> 8)
		r.acc, r.n = r.acc<<n, r.n-n
		return byte(q), true
	}
	for i := 8; i < 16; i++ {
		if x := int32(r.acc >> (63 - i)); x <= h.maxCode[i] {
			r.acc, r.n = r.acc<<(i+1), r.n-i-1
			return h.values[(x+h.valueOffset[i])&255], true
		}
	}
	return 0, false
}
