package objects

import (
	"errors"
	"io"
)

// Reader adds seeking to a remote object. After a seek, the next Read reopens the object at the new
// offset.
type Reader struct {
	r            io.ReadCloser
	open         func(from int64) (io.ReadCloser, error)
	size         int64
	offset, next int64 // offset of r, and offset of the next Read
}

// NewReader returns a Reader for an object of size bytes. r reads from the start, and open returns
// a reader from any other offset.
func NewReader(r io.ReadCloser, size int64, open func(from int64) (io.ReadCloser, error)) *Reader {
	return &Reader{r: r, size: size, open: open}
}

func (r *Reader) Read(p []byte) (int, error) {
	if r.next >= r.size {
		return 0, io.EOF
	}

	if r.next != r.offset {
		other, err := r.open(r.next)
		if err != nil {
			return 0, err
		}
		r.r.Close()
		r.r, r.offset = other, r.next
	}

	n, err := r.r.Read(p)
	r.offset += int64(n)
	r.next = r.offset
	if err == io.EOF && r.offset < r.size {
		err = io.ErrUnexpectedEOF
	}

	return n, err
}

// Seek implements io.Seeker. It makes no requests.
func (r *Reader) Seek(offset int64, whence int) (int64, error) {
	switch whence {
	case io.SeekCurrent:
		offset += r.next
	case io.SeekEnd:
		offset += r.size
	}
	if offset < 0 {
		return 0, errors.New("seek to a negative offset")
	}
	r.next = offset
	return offset, nil
}

// Close closes the underlying reader.
func (r *Reader) Close() error { return r.r.Close() }
