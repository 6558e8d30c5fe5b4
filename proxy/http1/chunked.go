package http1

import "bytes"

// ChunkReader incrementally decodes a chunked body (RFC 9112, 7.1). It does not buffer body data.
type ChunkReader struct {
	state      chunkState
	remaining  int64 // bytes left in the current chunk
	overhead   int64 // non-body bytes beyond what the chunks need
	lineLen    int   // bytes of the current line so far
	trailerLen int   // bytes of the trailer section so far
	digits     int
	Trailers   []byte // trailer lines to forward, including line endings
	// lenient accepts spaces after a size, bare LF line endings and invalid trailers. It is only for responses.
	lenient   bool
	Malformed bool // the body has needed that
}

func (c *ChunkReader) done() bool { return c.state == chunksDone }

// Reset prepares for the body of a request.
func (c *ChunkReader) Reset() { *c = ChunkReader{Trailers: c.Trailers[:0]} }

// ResetForResponse prepares for the body of a response, which may have harmless defects.
func (c *ChunkReader) ResetForResponse() {
	c.Reset()
	c.lenient = true
}

// tolerate reports whether a defect that leaves the end of the body unambiguous may be ignored.
func (c *ChunkReader) tolerate() bool {
	c.Malformed = c.lenient
	return c.lenient
}

type chunkState uint8

const (
	inSize chunkState = iota
	afterSize
	inExtension
	inQuoted
	inEscape
	sizeLF
	inData
	dataCR
	dataLF
	inTrailer
	chunksDone
)

// Limits on a chunked body.
const (
	MaxChunkLine     = 256      // bytes of a chunk's size and extensions
	maxChunkOverhead = 16 << 10 // total bytes of extensions, after an allowance per chunk of 16 plus twice its data
	MaxTrailer       = 8 << 10  // bytes of the trailer section
	maxChunk         = 1 << 50  // bytes of a chunk
)

// Next decodes the start of b. It returns body data, which may be empty, the number of bytes
// consumed, and whether the body is complete. A trailer line is only consumed once b holds all of
// it.
func (c *ChunkReader) Next(b []byte) (data []byte, consumed int, done bool, err error) {
	for i := 0; i < len(b); {
		switch c.state {
		case inData:
			n := int(min(c.remaining, int64(len(b)-i)))
			c.remaining -= int64(n)
			if c.remaining == 0 {
				c.state = dataCR
			}
			return b[i : i+n], i + n, false, nil
		case inTrailer:
			end := bytes.IndexByte(b[i:], '\n')
			if end < 0 {
				if len(b)-i > MaxTrailer {
					return nil, i, false, ErrChunk
				}
				return nil, i, false, nil
			}

			if err := c.addTrailer(b[i : i+end+1]); err != nil {
				return nil, i, false, err
			}

			i += end + 1
			if c.done() {
				return nil, i, true, nil
			}
		default:
			if err := c.step(b[i]); err != nil {
				return nil, i, false, err
			}
			i++
		}

		consumed = i
	}

	return nil, consumed, false, nil
}

// addTrailer consumes one line of the trailer section, with its line ending.
func (c *ChunkReader) addTrailer(line []byte) error {
	c.trailerLen += len(line)
	if c.trailerLen > MaxTrailer {
		return ErrChunk
	}
	if !bytes.HasSuffix(line, []byte("\r\n")) && !c.tolerate() {
		return ErrChunk
	}

	line = WithoutLineEnding(line)
	if len(line) == 0 {
		c.state = chunksDone
		return nil
	}

	allowed, err := trailerAllowed(line)
	if err != nil && !c.tolerate() {
		return err
	}
	if allowed {
		c.Trailers = append(append(c.Trailers, line...), "\r\n"...)
	}
	return nil
}

// step consumes one framing byte between the data of two chunks.
func (c *ChunkReader) step(x byte) error {
	c.lineLen++
	if c.lineLen > MaxChunkLine {
		return ErrChunk
	}

	isBareLF := x == '\n' && c.state != sizeLF && c.state != dataLF
	if isBareLF && c.tolerate() {
		if err := c.step('\r'); err != nil {
			return err
		}
	}

	switch c.state {
	case inSize:
		if v := unhex(x); v >= 0 {
			c.digits++
			if c.remaining > maxChunk>>4 || c.digits > 16 {
				return ErrChunk
			}
			c.remaining = c.remaining<<4 | int64(v)
			return nil
		}

		if c.digits == 0 {
			return ErrChunk
		}
		return c.endSize(x)
	case afterSize:
		return c.endSize(x)
	case inExtension, inQuoted, inEscape:
		return c.skipExtension(x)
	case sizeLF:
		if x != '\n' {
			return ErrChunk
		}

		c.overhead = max(c.overhead+int64(c.lineLen)-16-2*c.remaining, 0)
		if c.overhead > maxChunkOverhead {
			return ErrChunk
		}

		c.lineLen, c.digits = 0, 0
		c.state = inData
		if c.remaining == 0 {
			c.state = inTrailer
		}
	case dataCR:
		if x != '\r' {
			return ErrChunk
		}
		c.state = dataLF
	case dataLF:
		if x != '\n' {
			return ErrChunk
		}
		c.state, c.lineLen = inSize, 0
	}

	return nil
}

// endSize consumes a byte after the digits of a chunk's size.
func (c *ChunkReader) endSize(x byte) error {
	switch {
	case x == '\r':
		c.state = sizeLF
	case x == ';':
		c.state = inExtension
	case (x == ' ' || x == '\t') && c.tolerate():
		c.state = afterSize
	default:
		return ErrChunk
	}
	return nil
}

// skipExtension consumes one byte of a chunk extension. Extensions are ignored, but quoted strings
// must be tracked because they may contain delimiters.
func (c *ChunkReader) skipExtension(x byte) error {
	switch {
	case x == '\r' && c.state == inExtension:
		c.state = sizeLF
	case isForbiddenControl(x):
		return ErrChunk
	case c.state == inEscape:
		c.state = inQuoted
	case c.state == inQuoted && x == '\\':
		c.state = inEscape
	case x == '"' && c.state == inQuoted:
		c.state = inExtension
	case x == '"':
		c.state = inQuoted
	}
	return nil
}

// trailerAllowed validates a trailer line and reports whether it may be forwarded. Fields that
// affect framing, routing or the connection are not (RFC 9110, 6.5.1).
func trailerAllowed(line []byte) (allowed bool, err error) {
	colon := bytes.IndexByte(line, ':')
	if colon < 1 || !allInClass(line[:colon], isToken) || !validFieldValue(line[colon+1:]) {
		return false, ErrChunk
	}
	n := line[:colon]
	if ClassifyField(n) != FieldOther || IsEssentialField(n) {
		return false, nil
	}
	for _, s := range [...]string{
		"content-encoding", "content-type", "content-range", "cache-control", "max-forwards", "set-cookie", "age",
		"date", "location", "retry-after", "vary", "warning", "expires",
	} {
		if EqualFold(n, s) {
			return false, nil
		}
	}
	return !bytes.HasPrefix(bytes.ToLower(n), []byte("if-")), nil
}

// ForwardsTrailer reports whether a trailer of that name may be forwarded.
func ForwardsTrailer(name string) bool {
	allowed, _ := trailerAllowed([]byte(name + ":"))
	return allowed && IsToken(name)
}
