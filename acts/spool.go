package acts

import (
	"bytes"
	"context"
	"encoding/json/jsontext"
	"fmt"
	"io"
	"net/http"
	"os"
	"unicode/utf8"

	"golang.org/x/sync/semaphore"
)

const (
	// spoolInMemory is how many bytes of a response are buffered in memory. The rest goes to disk.
	spoolInMemory = 64 << 10
	// quoteChunkSize is how many bytes of a string are quoted at a time.
	quoteChunkSize = 16 << 10
	// maxConcurrentSpools is how many responses are built at once. Each may hold several copies of
	// a text as large as a request body while the database returns it.
	maxConcurrentSpools = 2
)

// spool buffers a response in bounded memory, so that the database and the client do not wait for
// each other.
type spool struct {
	dir     string
	buf     []byte
	file    *os.File // unlinked; nil while everything fits in buf
	items   int
	n       int64 // bytes written
	err     error // first disk error, after which the content is incomplete
	release func()
}

// Write never waits for a client. Errors wrap errStorage, and all later writes fail too.
func (s *spool) Write(p []byte) (int, error) {
	if s.err != nil {
		return 0, s.err
	}
	if len(s.buf)+len(p) > spoolInMemory {
		if err := s.flush(); err != nil {
			return 0, err
		}
	}
	s.buf = append(s.buf, p...)
	s.n += int64(len(p))
	return len(p), nil
}

func (s *spool) flush() (err error) {
	defer func() { s.err = err }()
	if s.file == nil {
		if s.file, err = os.CreateTemp(s.dir, "answer-*"); err != nil {
			return fmt.Errorf("%w: %w", errStorage, err)
		}
		os.Remove(s.file.Name()) // the file exists until it is closed
	}
	_, err = diskWriter{s.file}.Write(s.buf)
	s.buf = s.buf[:0]
	return err
}

// writeString writes a JSON string in chunks, because quoting can make it six times as long.
func (s *spool) writeString(x string) error {
	s.Write([]byte{'"'})
	for len(x) > 0 {
		n := min(len(x), quoteChunkSize)
		for n < len(x) && n > quoteChunkSize-utf8.UTFMax && !utf8.RuneStart(x[n]) {
			n--
		}
		q, _ := jsontext.AppendQuote(nil, x[:n]) // replaces invalid UTF-8, which the databases never return
		if _, err := s.Write(q[1 : len(q)-1]); err != nil {
			return err
		}
		x = x[n:]
	}
	_, err := s.Write([]byte{'"'})
	return err
}

// writeItem appends a list element: the string x, followed by after.
func (s *spool) writeItem(x, after string) error {
	s.items++
	if s.items > 1 {
		s.Write([]byte{','})
	}
	if err := s.writeString(x); err != nil {
		return err
	}
	_, err := s.Write([]byte(after))
	return err
}

// WriteTo writes the content to w. It may be called only once.
func (s *spool) WriteTo(w io.Writer) (int64, error) {
	if s.err != nil {
		return 0, s.err
	}
	if s.file == nil {
		n, err := w.Write(s.buf)
		return int64(n), err
	}
	if err := s.flush(); err != nil {
		return 0, err
	}
	if _, err := s.file.Seek(0, io.SeekStart); err != nil {
		return 0, err
	}
	buffer := copyBuffers.Get().(*[]byte)
	defer copyBuffers.Put(buffer)
	return io.CopyBuffer(struct{ io.Writer }{w}, struct{ io.Reader }{s.file}, *buffer)
}

// section returns a reader for part of the content. It is valid until the spool is written to or
// closed.
func (s *spool) section(begin, end int64) (*io.SectionReader, error) {
	var content io.ReaderAt = bytes.NewReader(s.buf)
	if s.file != nil {
		if len(s.buf) > 0 {
			if err := s.flush(); err != nil {
				return nil, err
			}
		}
		s.buf, content = nil, s.file
	}
	return io.NewSectionReader(content, begin, end-begin), s.err
}

func (s *spool) Close() {
	if s.file != nil {
		s.file.Close() // the content is discarded, so errors do not matter
	}
	if s.release != nil {
		s.release()
	}
}

// reserveDisk reserves n bytes of budget until the spool is closed, or returns errSpoolFull. A
// response larger than capacity reserves the whole budget.
func (s *spool) reserveDisk(budget *semaphore.Weighted, capacity, n int64) error {
	n = min(n, capacity)
	if !budget.TryAcquire(n) {
		return errSpoolFull
	}
	s.release = func() { budget.Release(n) }
	return nil
}

// buildSpool waits for a free slot and calls build with a new spool. The caller must close the
// spool.
func (s *Service) buildSpool(ctx context.Context, build func(*spool) error) (*spool, error) {
	if err := s.spoolSlots.Acquire(ctx, 1); err != nil {
		return nil, err
	}
	defer s.spoolSlots.Release(1)
	x := &spool{dir: s.spoolDir}
	if err := build(x); err != nil {
		x.Close()
		return nil, err
	}
	return x, nil
}

// serveList sends the items that build writes, enclosed in brackets. An empty list gets 204.
func (s *Service) serveList(w http.ResponseWriter, r *http.Request, brackets string, build func(*spool) error) {
	x, err := s.buildSpool(r.Context(), build)
	if err != nil {
		s.handleError(w, r, err)
		return
	}
	defer x.Close()

	if x.items == 0 {
		w.WriteHeader(http.StatusNoContent)
		return
	}

	if x.file != nil {
		if err := x.reserveDisk(s.listDiskBudget, maxSpooledLists, x.n); err != nil {
			s.handleError(w, r, err)
			return
		}
	}

	w.Header().Set("Content-Type", "application/json")
	io.WriteString(w, brackets[:1])
	if _, err := x.WriteTo(w); err != nil { // the response has started, so abort it
		panic(http.ErrAbortHandler)
	}

	io.WriteString(w, brackets[1:]+"\n")
}
