package acts

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
)

// maxReservedMemory limits the bytes of thumbnails and pages that are held in memory while clients
// read them. Responses of up to maxInMemory bytes do not count. The cache's limit is not enough,
// because a slow client may still be reading an evicted entry.
const maxReservedMemory = 16 << 20

// maxSpooledResponses limits the bytes of thumbnails and page texts that wait on disk for clients
// to read them. Lists of users and categories have their own limit, maxSpooledLists, because
// uploads to another service may depend on them. Responses that are still being built, at most two
// at a time, do not count. The limits are needed because the number of clients is unbounded and the
// disk may also hold the photos.
const (
	maxSpooledResponses = 256 << 20
	maxSpooledLists     = 1 << 30
)

var errSpoolFull = newRequestError(http.StatusServiceUnavailable, "too many responses are waiting for slow clients; try again")

// reserveMemory reserves n bytes until the client has read them and the caller calls release. It
// always succeeds for up to maxInMemory bytes, which at most doubles the cost of a connection.
func (s *Service) reserveMemory(n int64) (release func(), ok bool) {
	if n <= maxInMemory {
		return func() {}, true
	}
	if !s.memoryBudget.TryAcquire(n) {
		return nil, false
	}
	return func() { s.memoryBudget.Release(n) }, true
}

// bufferResponse returns a reader for body that the client can consume at its own pace. The data is
// in memory if that can be reserved, and on disk otherwise. If neither has space, the error is a
// 503. The caller must call done afterwards.
func (s *Service) bufferResponse(body []byte) (content io.ReadSeeker, done func(), err error) {
	if release, ok := s.reserveMemory(int64(len(body))); ok {
		return bytes.NewReader(body), release, nil
	}

	n := int64(len(body))
	if !s.responseDiskBudget.TryAcquire(n) {
		return nil, nil, errSpoolFull
	}
	defer func() {
		if err != nil {
			s.responseDiskBudget.Release(n)
		}
	}()

	f, err := os.CreateTemp(s.spoolDir, "answer-*")
	if err != nil {
		return nil, nil, fmt.Errorf("%w: %w", errStorage, err)
	}

	os.Remove(f.Name()) // the file exists until it is closed
	_, err = diskWriter{f}.Write(body)
	if err == nil {
		_, err = f.Seek(0, io.SeekStart)
	}
	if err != nil {
		f.Close()
		return nil, nil, err
	}

	return f, func() { f.Close(); s.responseDiskBudget.Release(n) }, nil
}

// limitedBuffer is a buffer that rejects writes beyond its limit.
type limitedBuffer struct {
	b     bytes.Buffer
	limit int
}

// errBufferFull is returned by a write that would exceed the limit of a limitedBuffer.
var errBufferFull = errors.New("buffer limit exceeded")

func (l *limitedBuffer) Write(p []byte) (int, error) {
	if l.b.Len()+len(p) > l.limit {
		return 0, errBufferFull
	}
	return l.b.Write(p)
}
