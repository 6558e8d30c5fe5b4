package proxy

import (
	"errors"
	"io"

	"orch/proxy/http1"
)

// This file copies a response body without its framing. Only a body of known length for an HTTP/1 client
// bypasses it.

// bodyWriter receives a response body without its framing.
type bodyWriter interface {
	io.Writer
	Flush() error
}

// negotiateCompression returns the encoder for the parsed response, or nil.
func (b *requestBuffers) negotiateCompression() *encoder {
	if !b.state.service.Compress {
		return nil
	}
	e := b.state.negotiateCompression(&b.req.Header, &b.resp.Header, b.resp.Code, b.resp.Length, b.req.Minor == 1)
	b.resp.compressed = e != nil
	return e
}

// checkBodyStart rejects malformed chunks that have arrived with the header, while the client can still get an error.
func (b *requestBuffers) checkBodyStart() error {
	if !b.resp.Chunked || b.resp.HasNoBody(b.req.Method) {
		return nil
	}

	var chunks http1.ChunkReader
	chunks.ResetForResponse()
	for rest := b.respIn[b.respR:b.respW]; ; {
		_, n, done, err := chunks.Next(rest)
		if err != nil {
			return errResponseChunk
		}
		if done || n == 0 {
			return nil
		}
		rest = rest[n:]
	}
}

// readTrailers returns the field lines that follow a response body, which must have been copied.
func (c *clientConn) readTrailers(rc *upstreamConn) ([]byte, error) {
	if rc.stream == nil {
		return c.bufs.responseChunks.Trailers, nil
	}

	c.awaitUpstream()
	defer c.awaitClient()
	trailers, err := rc.stream.readTrailers()
	return trailers, c.upstreamError(err)
}

// copyDecoded copies the response body to w, through e unless that is nil. It flushes before it
// waits for the upstream, but not at the end.
func (c *clientConn) copyDecoded(rc *upstreamConn, w bodyWriter, e *encoder) error {
	bufs := c.bufs
	to, left := io.Writer(w), bufs.resp.Length
	if e != nil {
		e.Reset(w)
		to = e
	}

	for {
		done, err := bufs.decodeBuffered(to, &left)
		if err != nil {
			return err
		}
		if done {
			break
		}

		if e == nil {
			err = w.Flush()
		} else if rc.raw == nil || nothingToRead(rc.raw) { // each flush makes the compression worse
			err = errors.Join(e.Flush(), w.Flush())
		}
		if err != nil {
			return err
		}

		c.makeReadSpace()
		if err := c.readMore(rc); errors.Is(err, io.EOF) && bufs.resp.EndsAtEOF() {
			break
		} else if err != nil {
			return c.upstreamError(err)
		}
	}

	if e != nil {
		return e.Close()
	}

	return nil
}

// decodeBuffered writes the buffered part of the response body to w. left is the number of bytes
// that a body of known length still lacks.
func (b *requestBuffers) decodeBuffered(w io.Writer, left *int64) (done bool, err error) {
	for b.respR < b.respW && !done {
		data, n := b.respIn[b.respR:b.respW], b.respW-b.respR
		if b.resp.Chunked {
			if data, n, done, err = b.responseChunks.Next(data); err != nil {
				return false, errResponseChunk
			}
		} else if b.resp.Length >= 0 {
			n = int(min(int64(n), *left)) // any excess stays in the buffer, so the connection is not reused
			data = data[:n]
			*left -= int64(n)
			done = *left == 0
		}

		b.respR += n
		if n == 0 { // a trailer line is incomplete
			break
		}
		if _, err := w.Write(data); err != nil {
			return false, err
		}
	}

	return done, nil
}
