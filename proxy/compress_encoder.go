package proxy

import (
	"io"
	"sync"
	"sync/atomic"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"
)

const (
	codingZstd = "zstd"
	codingGzip = "gzip"

	// maxEncoders limits the responses that a node compresses at once, because a slow client holds
	// an encoder's memory. Further responses are sent uncompressed.
	maxEncoders = 128

	// Higher settings take much more CPU time for a few percent of the size.
	gzipLevel  = 2
	zstdWindow = 128 << 10
)

type compressor interface {
	bodyWriter
	io.Closer
	Reset(io.Writer)
}

// encoder compresses one response body at a time.
type encoder struct {
	compressor
	pool *sync.Pool
	// out is what the compressor writes to. Clearing it is cheaper than a second Reset.
	out struct{ io.Writer }
}

// Reset starts a body that is written to w.
func (e *encoder) Reset(w io.Writer) {
	e.out.Writer = w
	e.compressor.Reset(&e.out)
}

type encoderPool struct {
	active     atomic.Int32
	zstd, gzip sync.Pool
}

// get returns an encoder, or nil if too many are in use.
func (p *encoderPool) get(coding string) *encoder {
	if p.active.Add(1) > maxEncoders {
		p.active.Add(-1)
		return nil
	}
	pool := &p.gzip
	if coding == codingZstd {
		pool = &p.zstd
	}
	if e, ok := pool.Get().(*encoder); ok {
		return e
	}
	return &encoder{compressor: newCompressor(coding), pool: pool}
}

// release returns e, which may be nil, to the pool.
func (p *encoderPool) release(e *encoder) {
	if e != nil {
		e.out.Writer = nil // the pool must not keep a connection in memory
		e.pool.Put(e)
		p.active.Add(-1)
	}
}

func newCompressor(coding string) (c compressor) {
	var err error
	if coding == codingZstd {
		c, err = zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithWindowSize(zstdWindow),
			zstd.WithEncoderConcurrency(1), zstd.WithLowerEncoderMem(true), zstd.WithZeroFrames(true))
	} else {
		c, err = gzip.NewWriterLevel(nil, gzipLevel)
	}
	if err != nil {
		panic(err) // the options are constants
	}
	return c
}
