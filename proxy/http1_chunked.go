package proxy

import "bytes"

// chunkReader incrementally decodes a chunked body (RFC 9112, 7.1). It does not buffer body data.
type chunkReader struct {
	state      chunkState
	remaining  int64 // bytes left in the current chunk
	overhead   int64 // non-body bytes beyond what the chunks need
	lineLen    int   // bytes of the current line so far
	trailerLen int   // bytes of the trailer section so far
	digits     int
	trailers   []byte // trailer lines to forward, including line endings
	// lenient accepts spaces after a size, bare LF line endings and invalid trailers. It is only for responses.
	lenient   bool
	malformed bool // the body has needed that
}

func (c *chunkReader) done() bool { return c.state == chunksDone }

func (c *chunkReader) reset() { *c = chunkReader{trailers: c.trailers[:0]} }

func (c *chunkReader) resetForResponse() {
	c.reset()
	c.lenient = true
}

// tolerate reports whether a defect that leaves the end of the body unambiguous may be ignored.
func (c *chunkReader) tolerate() bool {
	c.malformed = c.lenient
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
	maxChunkLine     = 256      // bytes of a chunk's size and extensions
	maxChunkOverhead = 16 << 10 // total bytes of extensions, after an allowance per chunk of 16 plus twice its data
	maxTrailer       = 8 << 10  // bytes of the trailer section
	maxChunk         = 1 << 50  // bytes of a chunk
)

// next decodes the start of b. It returns body data, which may be empty, the number of bytes
// consumed, and whether the body is complete. A trailer line is only consumed once b holds all of
// it.
func (c *chunkReader) next(b []byte) (data []byte, consumed int, done bool, err error) {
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
				if len(b)-i > maxTrailer {
					return nil, i, false, errChunk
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
func (c *chunkReader) addTrailer(line []byte) error {
	c.trailerLen += len(line)
	if c.trailerLen > maxTrailer {
		return errChunk
	}
	if !bytes.HasSuffix(line, []byte("\r\n")) && !c.tolerate() {
		return errChunk
	}

	line = withoutLineEnding(line)
	if len(line) == 0 {
		c.state = chunksDone
		return nil
	}

	allowed, err := trailerAllowed(line)
	if err != nil && !c.tolerate() {
		return err
	}
	if allowed {
		c.trailers = append(append(c.trailers, line...), "\r\n"...)
	}
	return nil
}

// step consumes one framing byte between the data of two chunks.
func (c *chunkReader) step(x byte) error {
	c.lineLen++
	if c.lineLen > maxChunkLine {
		return errChunk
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
				return errChunk
			}
			c.remaining = c.remaining<<4 | int64(v)
			return nil
		}

		if c.digits == 0 {
			return errChunk
		}
		return c.endSize(x)
	case afterSize:
		return c.endSize(x)
	case inExtension, inQuoted, inEscape:
		return c.skipExtension(x)
	case sizeLF:
		if x != '\n' {
			return errChunk
		}

		c.overhead = max(c.overhead+int64(c.lineLen)-16-2*c.remaining, 0)
		if c.overhead > maxChunkOverhead {
			return errChunk
		}

		c.lineLen, c.digits = 0, 0
		c.state = inData
		if c.remaining == 0 {
			c.state = inTrailer
		}
	case dataCR:
		if x != '\r' {
			return errChunk
		}
		c.state = dataLF
	case dataLF:
		if x != '\n' {
			return errChunk
		}
		c.state, c.lineLen = inSize, 0
	}

	return nil
}

// endSize consumes a byte after the digits of a chunk's size.
func (c *chunkReader) endSize(x byte) error {
	switch {
	case x == '\r':
		c.state = sizeLF
	case x == ';':
		c.state = inExtension
	case (x == ' ' || x == '\t') && c.tolerate():
		c.state = afterSize
	default:
		return errChunk
	}
	return nil
}

// skipExtension consumes one byte of a chunk extension. Extensions are ignored, but quoted strings
// must be tracked because they may contain delimiters.
func (c *chunkReader) skipExtension(x byte) error {
	switch {
	case x == '\r' && c.state == inExtension:
		c.state = sizeLF
	case isForbiddenControl(x):
		return errChunk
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
		return false, errChunk
	}
	n := line[:colon]
	if classifyField(n) != fieldOther || isEssentialField(n) {
		return false, nil
	}
	for _, s := range [...]string{
		"content-encoding", "content-type", "content-range", "cache-control", "max-forwards", "set-cookie", "age",
		"date", "location", "retry-after", "vary", "warning", "expires",
	} {
		if equalFold(n, s) {
			return false, nil
		}
	}
	return !bytes.HasPrefix(bytes.ToLower(n), []byte("if-")), nil
}

// appendChunk appends data, unless it is empty, because that would end the body.
func appendChunk(b, data []byte) []byte {
	if len(data) == 0 {
		return b
	}
	b = appendHex(b, uint64(len(data)))
	b = append(b, "\r\n"...)
	b = append(b, data...)
	return append(b, "\r\n"...)
}

// appendLastChunk ends a chunked body. trailers are field lines.
func appendLastChunk(b, trailers []byte) []byte {
	b = append(b, "0\r\n"...)
	b = append(b, trailers...)
	return append(b, "\r\n"...)
}
