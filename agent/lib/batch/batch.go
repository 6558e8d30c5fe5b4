// Package batch combines many small writes into a few large ones, and holds none of them for long.
package batch

import (
	"bufio"
	"io"
	"sync"
	"time"
)

const (
	// Delay is how long a write may wait for others.
	Delay = 5 * time.Millisecond
	size  = 64 << 10
)

// Writer passes its data on when its buffer is full, or after Delay. An error is returned by the next call. It is
// safe for concurrent use, and the caller must flush it at the end.
type Writer struct {
	mu        sync.Mutex
	buffer    *bufio.Writer
	isPending bool // a timer will flush
}

// NewWriter returns a Writer that writes to w.
func NewWriter(w io.Writer) *Writer { return &Writer{buffer: bufio.NewWriterSize(w, size)} }

func (w *Writer) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()

	if !w.isPending {
		w.isPending = true
		time.AfterFunc(Delay, func() { _ = w.Flush() }) // the buffer keeps the error
	}
	return w.buffer.Write(p)
}

// Flush passes on what is buffered. The underlying writer is then not used before the next Write.
func (w *Writer) Flush() error {
	w.mu.Lock()
	defer w.mu.Unlock()

	w.isPending = false
	return w.buffer.Flush()
}
