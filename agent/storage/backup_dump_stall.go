package storage

import (
	"io"
	"time"
)

// Docker discards the output that it has not read 2 s after a command has exited, and still reports
// exit code 0. It stops reading while about 1 MiB waits for its client. So the end of a dump can be
// lost if, shortly before it, a few hundred KiB take that long to pass on.
const (
	stallChunk = 512 << 10
	// maxChunkTime is under half of Docker's limit, because a stall may span two chunks.
	maxChunkTime = 900 * time.Millisecond
	// stallReach is well above what Docker and its socket buffer.
	stallReach = 4 << 20
)

// stallDetector passes the output of a command on, and finds out whether that was slow enough for
// Docker to cut it off.
type stallDetector struct {
	to        io.Writer
	bytes     int64
	chunkTime time.Duration // spent writing the current chunk
	stalledAt int64         // bytes at the last stall; 0 if there was none
}

func (s *stallDetector) Write(b []byte) (int, error) {
	began, chunk := time.Now(), s.bytes/stallChunk
	n, err := s.to.Write(b)
	s.bytes += int64(n)
	if s.chunkTime += time.Since(began); s.chunkTime > maxChunkTime {
		s.stalledAt = s.bytes
	}
	if s.bytes/stallChunk != chunk {
		s.chunkTime = 0
	}
	return n, err
}

// mayBeCutOff is valid once the output has ended. Output of less than a chunk fits in the buffers.
func (s *stallDetector) mayBeCutOff() bool {
	return s.bytes > stallChunk && s.stalledAt != 0 && s.bytes-s.stalledAt < stallReach
}
