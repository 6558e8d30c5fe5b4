package acts

import (
	"context"
	"fmt"
	"os"
	"sync/atomic"
	"unsafe"

	"golang.org/x/sys/unix"
)

// fileCounter counts the requests of all containers on one host. The count is an 8-byte file in the
// shared data directory, which each process maps and increments atomically. Counting needs no
// transaction, and every process sees the new value immediately. A database row would cost a write
// for every GET, and SQLite allows one writer at a time. A counter in each process would be lost in
// a crash.
type fileCounter struct {
	mapped []byte
	value  *atomic.Uint64
}

func openFileCounter(path string) (*fileCounter, error) {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, fmt.Errorf("open counter: %w", err)
	}
	defer f.Close()
	const size = 8
	if err := f.Truncate(size); err != nil {
		return nil, fmt.Errorf("open counter: %w", err)
	}
	m, err := unix.Mmap(int(f.Fd()), 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		return nil, fmt.Errorf("map counter: %w", err)
	}
	// The mapping is page-aligned, so the value is aligned for atomic access.
	return &fileCounter{m, (*atomic.Uint64)(unsafe.Pointer(&m[0]))}, nil
}

func (c *fileCounter) add()                                 { c.value.Add(1) }
func (c *fileCounter) read(context.Context) (uint64, error) { return c.value.Load(), nil }
func (c *fileCounter) reset(context.Context) error          { c.value.Store(0); return nil }
func (c *fileCounter) Close() error                         { return unix.Munmap(c.mapped) }
