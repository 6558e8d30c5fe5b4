package proxy

import (
	"errors"
	"io"
)

// This file copies the response bodies that cannot be relayed as they are: those for HTTP/2
// clients, and those that are compressed.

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
	e := b.state.negotiateCompression(&b.req, &b.resp, b.resp.code, b.resp.length, b.req.minor == 1)
	b.resp.compressed = e != nil
	return e
}

// copyDecoded copies the response body to w, through e unless that is nil. It flushes before it
// waits for the upstream, but not at the end.
func (c *clientConn) copyDecoded(rc *upstreamConn, w bodyWriter, e *encoder) error {
	bufs := c.bufs
	bufs.responseChunks.resetForResponse()

	to, left := io.Writer(w), bufs.resp.length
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
		} else if nothingToRead(rc.raw) { // each flush makes the compression worse
			err = errors.Join(e.Flush(), w.Flush())
		}
		if err != nil {
			return err
		}

		c.makeReadSpace()
		if err := c.readMore(rc); errors.Is(err, io.EOF) && bufs.resp.endsAtEOF() {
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
		if b.resp.chunked {
			if data, n, done, err = b.responseChunks.next(data); err != nil {
				return false, errResponseChunk
			}
		} else if b.resp.length >= 0 {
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

// chunkWriter is the bodyWriter of an HTTP/1.1 client.
type chunkWriter struct{ c *clientConn }

// maxWrittenChunk keeps the output buffer small enough for the pool.
const maxWrittenChunk = 8 << 10

func (w chunkWriter) Write(b []byte) (int, error) {
	for i := 0; i < len(b); i += maxWrittenChunk {
		if len(w.c.bufs.respOut) >= responseBufferSize {
			if err := w.Flush(); err != nil {
				return i, err
			}
		}
		w.c.appendBodyData(b[i:min(len(b), i+maxWrittenChunk)])
	}
	return len(b), nil
}

func (w chunkWriter) Flush() error { return w.c.flush() }
