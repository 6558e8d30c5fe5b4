package volumecopy

import "hash/crc32"

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// sumState says how much is known of a file's content. The values are stored.
type sumState byte

const (
	// sumUnknown is for a file that has not been read since a release without checksums copied it.
	sumUnknown sumState = 0
	sumKnown   sumState = 1
	// sumFresh means that the round which wrote the list was not a final one, and read all of the file.
	sumFresh sumState = 2
)

// fileSum is the size and the CRC-32C of a regular file.
type fileSum struct {
	size  int64
	crc   uint32
	state sumState
}

// accepts reports whether what was read may be the file that s describes.
func (s fileSum) accepts(read fileSum) bool {
	return s.size == read.size && (s.state == sumUnknown || s.crc == read.crc)
}

// sparseCRC computes the CRC-32C of a file from parts in ascending order. The gaps count as zeros,
// and take no time that grows with their length.
type sparseCRC struct {
	crc uint32
	end int64
}

func (c *sparseCRC) add(data []byte, offset int64) {
	c.crc = crc32.Update(c.upTo(offset), castagnoli, data)
	c.end = offset + int64(len(data))
}

// Write adds data without a gap.
func (c *sparseCRC) Write(data []byte) (int, error) {
	c.add(data, c.end)
	return len(data), nil
}

// upTo returns the CRC of a file that ends at size.
func (c *sparseCRC) upTo(size int64) uint32 {
	register := ^c.crc
	for bit, zeros := 0, size-c.end; zeros > 0; bit, zeros = bit+1, zeros>>1 {
		if zeros&1 != 0 {
			register = multiplyPolynomials(register, zeroFactors[bit])
		}
	}
	return ^register
}

func (c *sparseCRC) sum(size int64) fileSum { return fileSum{size, c.upTo(size), sumKnown} }

// zeroFactors[n] is the polynomial by which 2^n zero bytes multiply a CRC's register.
var zeroFactors = func() (factors [63]uint32) {
	factors[0] = 1 << (31 - 8) // x^8
	for n := 1; n < len(factors); n++ {
		factors[n] = multiplyPolynomials(factors[n-1], factors[n-1])
	}
	return factors
}()

// multiplyPolynomials works modulo the CRC's polynomial. The highest bit is the coefficient of x^0.
func multiplyPolynomials(a, b uint32) (product uint32) {
	for ; a != 0; a <<= 1 {
		product ^= b * (a >> 31)
		b = (b >> 1) ^ (crc32.Castagnoli * (b & 1))
	}
	return product
}
