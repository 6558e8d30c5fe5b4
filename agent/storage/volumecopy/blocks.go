package volumecopy

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"encoding/binary"
	"math"
	"os"
	"sync"

	"golang.org/x/sys/unix"
)

const (
	blockSize = 64 << 10 // the unit in which files are compared and sent
	pageSize  = 4 << 10  // the smallest hole that is kept
	noBlock   = math.MaxInt64
	// writebackBytes is how much of a file is written before the kernel is asked to start writing
	// it to the disk. That keeps the last sync short, for us and for the Raft log.
	writebackBytes = 8 << 20
)

var (
	blockBuffers = sync.Pool{New: func() any { return new([blockSize]byte) }}
	zeroBlock    [blockSize]byte
	zeroNonce    [12]byte
)

type (
	hashKey   [16]byte
	blockHash [16]byte
)

// hasher computes GMAC, a 128-bit universal hash that is several times faster than SHA-256. The
// key is random for each round, and only the two nodes see it or any hash. So a container cannot
// build two blocks that collide, and the fixed nonce does no harm.
type hasher struct{ gcm cipher.AEAD }

func newHasher(key hashKey) (hasher, error) {
	block, err := aes.NewCipher(key[:])
	if err != nil {
		return hasher{}, err
	}
	gcm, err := cipher.NewGCM(block)
	return hasher{gcm}, err
}

func (h hasher) sum(data []byte) (hash blockHash) {
	h.gcm.Seal(hash[:0], zeroNonce[:], nil, data)
	return hash
}

func (h hasher) sumName(name string) uint64 {
	hash := h.sum([]byte(name))
	return binary.LittleEndian.Uint64(hash[:])
}

// blockLength returns the length of a block of a file; only the last one may be short.
func blockLength(size, index int64) int { return int(min(blockSize, size-index*blockSize)) }

func blockCount(size int64) int64 { return size/blockSize + min(size%blockSize, 1) }

// isSparse reports whether a file has holes. Zeros in other files were written on purpose, for
// example to reserve space for a database's log, and stay allocated.
func isSparse(st *unix.Stat_t) bool { return st.Blocks*512 < st.Size }

// nextExtent returns the first range with data at or after offset. It is empty if there is none.
func nextExtent(fd int, offset, size int64) (start, end int64, err error) {
	if offset >= size {
		return size, size, nil
	}
	if start, err = unix.Seek(fd, offset, unix.SEEK_DATA); err == nil {
		end, err = unix.Seek(fd, start, unix.SEEK_HOLE)
	}
	switch err {
	case nil:
		return min(start, size), min(max(end, start+1), size), nil
	case unix.ENXIO:
		return size, size, nil
	}
	return 0, 0, os.NewSyscallError("seek", err)
}

// dataBlocks lists the blocks of a file that are not entirely holes.
type dataBlocks struct {
	fd          int
	size        int64
	index, stop int64 // the blocks that remain of the current extent
}

// next returns the index of the next block, or noBlock.
func (d *dataBlocks) next() (int64, error) {
	if d.index >= blockCount(d.size) {
		return noBlock, nil
	}
	if d.index >= d.stop {
		start, end, err := nextExtent(d.fd, d.index*blockSize, d.size)
		if err != nil || start == end {
			return noBlock, err
		}
		d.index, d.stop = start/blockSize, blockCount(end)
	}
	d.index++
	return d.index - 1, nil
}

// readPadded fills buf from the file, and with zeros where the file has become shorter.
func readPadded(fd int, buf []byte, offset int64) error {
	for len(buf) > 0 {
		n, err := unix.Pread(fd, buf, offset)
		switch {
		case err == unix.EINTR:
			continue
		case err != nil:
			return os.NewSyscallError("read", err)
		case n == 0:
			clear(buf)
			return nil
		}
		buf, offset = buf[n:], offset+int64(n)
	}
	return nil
}

// fileWriter writes the content of one file of the target.
type fileWriter struct {
	fd        int
	space     *spaceGuard
	sparse    bool // pages of zeros become holes
	isNew     bool // the file had no data, so a hole needs no work
	unflushed int
}

func (w *fileWriter) write(data []byte, offset int64) error {
	for len(data) > 0 {
		n, zero := len(data), false
		if w.sparse {
			n, zero = leadingRun(data)
		}
		var err error
		if zero {
			err = w.punchHole(offset, n)
		} else {
			err = w.writeData(data[:n], offset)
		}
		if err != nil {
			return err
		}
		data, offset = data[n:], offset+int64(n)
	}
	return nil
}

// leadingRun returns the length of the pages at the start that are all zero, or all not zero.
func leadingRun(data []byte) (n int, zero bool) {
	for n < len(data) {
		page := data[n:min(n+pageSize, len(data))]
		pageIsZero := bytes.Equal(page, zeroBlock[:len(page)])
		if n > 0 && pageIsZero != zero {
			break
		}
		n, zero = n+len(page), pageIsZero
	}
	return n, zero
}

func (w *fileWriter) writeData(data []byte, offset int64) error {
	if err := w.space.reserve(int64(len(data)), 0); err != nil {
		return err
	}

	w.unflushed += len(data)
	for len(data) > 0 {
		n, err := unix.Pwrite(w.fd, data, offset)
		if err == unix.EINTR {
			continue
		}
		if err != nil {
			return os.NewSyscallError("write", err)
		}
		data, offset = data[n:], offset+int64(n)
	}

	if w.unflushed >= writebackBytes {
		w.startWriteback()
	}

	return nil
}

// startWriteback is only a hint: the sync at the end reports any failure.
func (w *fileWriter) startWriteback() {
	w.unflushed = 0
	_ = unix.SyncFileRange(w.fd, 0, 0, unix.SYNC_FILE_RANGE_WRITE)
}

// finish leaves small files to the last sync, which writes them in fewer requests.
func (w *fileWriter) finish() {
	if w.unflushed >= 4*blockSize {
		w.startWriteback()
	}
}

func (w *fileWriter) punchHole(offset int64, length int) error {
	if w.isNew {
		return nil
	}
	// Only the end of the file is not a whole page, and a part of a page would stay allocated.
	pages := (length + pageSize - 1) / pageSize
	err := unix.Fallocate(w.fd, unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, offset, int64(pages)*pageSize)
	if err == unix.EOPNOTSUPP {
		return w.writeData(zeroBlock[:length], offset)
	}
	return os.NewSyscallError("punch hole", err)
}
