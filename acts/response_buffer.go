package acts

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
)

// maxReservedMemory is how many bytes of thumbnails and pages, those of at most maxInMemory left out,
// may be in memory for the clients that are reading them. A cache bounds what it keeps,
// not what slow clients go on reading after it has dropped that.
const maxReservedMemory = 16 << 20

// maxSpooledResponses is how many bytes of thumbnails, and of texts of pages, may be on disk for the
// clients that are reading them; maxSpooledLists how many of lists of users and categories, which
// uploads may depend on elsewhere. What is just being made, for two at a time, is not in
// it. Clients have no bound, and the disk may be that of photos.
const (
	maxSpooledResponses = 256 << 20
	maxSpooledLists     = 1 << 30
)

var errSpoolFull = newRequestError(http.StatusServiceUnavailable, "too many answers wait for clients that read slowly; try again")

// reserveMemory gives leave to hold n bytes until a client has read them; back ends it. So few as
// maxInMemory are always lent: with them a connection costs twice what it does without.
func (s *Service) reserveMemory(n int64) (release func(), ok bool) {
	if n <= maxInMemory {
		return func() {}, true
	}
	if !s.memoryBudget.TryAcquire(n) {
		return nil, false
	}
	return func() { s.memoryBudget.Release(n) }, true
}

// bufferResponse is a body to be read at a client's pace: in memory while that may be lent, else
// on disk. done ends it. Where there is no room on either it is 503.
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
	os.Remove(f.Name()) // it lives as long as it is open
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

// limitedBuffer is a buffer that takes no more than its limit.
type limitedBuffer struct {
	b     bytes.Buffer
	limit int
}

// errBufferFull is what a limited buffer says of more.
var errBufferFull = errors.New("is more than may be held")

func (l *limitedBuffer) Write(p []byte) (int, error) {
	if l.b.Len()+len(p) > l.limit {
		return 0, errBufferFull
	}
	return l.b.Write(p)
}
