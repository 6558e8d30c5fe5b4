package proxy

import (
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"sync"

	"orch/proxy/http1"
)

const (
	maxSpooled       = 64 << 20 // bytes of one body
	maxSpooledMemory = 1 << 20  // the part of them that stays in memory
	// spoolCost is the memory of a spool's first block and of its request's buffers.
	spoolCost = copySize + 48<<10
	// diskStep is how much disk a spool reserves at a time. It also limits the open files to 4,096.
	diskStep = 256 << 10
)

// errSpoolEnded means that the rest of the body must be read from its source.
var errSpoolEnded = errors.New("the spool holds no more of the body")

var errSpoolFailed = &localResponse{
	status: http.StatusServiceUnavailable, message: errNodeResources.message,
	reason: "the node could not read back a body that it had buffered; check its disk",
}

// spool holds a body between a side that is fast and one that is slow. One goroutine fills it, and another may
// read it at the same time. Its data is in blocks, then in file, and then in last.
type spool struct {
	proxy *Proxy

	mu       sync.Mutex
	changed  sync.Cond
	blocks   net.Buffers // from copyBufs, like last
	inMemory int64       // bytes in blocks
	file     *os.File
	onDisk   int64
	reserved int64  // bytes of the disk budget
	last     []byte // fill reads into its spare capacity
	offset   int64  // of the next Read
	readOnce bool   // see dropAfterRead
	stopping bool
	end      error // nil until fill has ended: the source's error, io.EOF or errSpoolEnded
}

// newSpool returns nil if the node's budget has no room. Otherwise the caller must call fill and close.
func (p *Proxy) newSpool() *spool {
	if !p.bufferMemory.reserve(spoolCost, p.cfg.memoryForSpools()) {
		p.metrics.countLimit(limitBuffer)
		return nil
	}

	s := &spool{proxy: p, last: p.newBlock()}
	s.changed.L = &s.mu
	return s
}

func (p *Proxy) newBlock() []byte { return p.copyBufs.Get().(*[copySize]byte)[:0] }

func (p *Proxy) releaseBlock(b []byte) { p.copyBufs.Put((*[copySize]byte)(b[:copySize])) }

// fill reads from source until that ends, there is no more room, or stop is called. It returns s.end.
func (s *spool) fill(source io.Reader) (end error) {
	end = errSpoolFailed // in case of a panic
	defer func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.end = end
		s.changed.Broadcast()
	}()

	for {
		n, err := source.Read(s.last[len(s.last):copySize])
		if err := s.add(n, err); err != nil {
			return err
		}
	}
}

// add takes n bytes that a read has put into s.last, and returns the reason to read no more, or nil.
func (s *spool) add(n int, readErr error) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	defer s.changed.Broadcast()

	s.last = s.last[:len(s.last)+n]
	switch {
	case readErr != nil:
		return readErr
	case s.stopping, s.size() >= maxSpooled:
		return errSpoolEnded
	case copySize-len(s.last) > http1.MaxTrailer: // a read must have room for a whole trailer line
		return nil
	case s.keepInMemory(), s.moveToDisk():
		return nil
	}

	s.proxy.metrics.countLimit(limitBuffer)
	return errSpoolEnded
}

func (s *spool) size() int64 { return s.inMemory + s.onDisk + int64(len(s.last)) }

// keepInMemory reports whether it has added s.last to the blocks.
func (s *spool) keepInMemory() bool {
	p := s.proxy
	if s.file != nil || s.inMemory >= maxSpooledMemory || !p.bufferMemory.reserve(copySize, p.cfg.memoryForBlocks()) {
		return false
	}

	s.blocks = append(s.blocks, s.last)
	s.inMemory += int64(len(s.last))
	s.last = p.newBlock()
	return true
}

// moveToDisk reports whether it has moved the data of s.last to the file.
func (s *spool) moveToDisk() bool {
	p, n := s.proxy, int64(len(s.last))
	if s.onDisk+n > s.reserved {
		if !p.reserveDiskStep() {
			return false
		}
		s.reserved += diskStep
	}

	if s.file == nil {
		file, err := createSpoolFile(p.cfg.SpoolDir)
		if err != nil {
			return false
		}
		s.file = file
	}
	if _, err := s.file.WriteAt(s.last, s.onDisk); err != nil {
		return false
	}

	s.onDisk += n
	s.last = s.last[:0]
	return true
}

// dropAfterRead frees the data whenever Read has caught up, so that a long stream holds nothing. It rules out rewind.
func (s *spool) dropAfterRead() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.readOnce = true
}

// stop makes fill end after its current read. It returns s.end.
func (s *spool) stop() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stopping = true
	return s.end
}

// Read implements io.Reader. It waits for fill, and returns s.end after all data.
func (s *spool) Read(b []byte) (n int, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	for s.offset == s.size() {
		if s.readOnce {
			s.dropAllButLast()
		}
		if s.end != nil {
			return 0, s.end
		}
		s.changed.Wait()
	}

	n, err = s.readAt(b, s.offset)
	s.offset += int64(n)
	return n, err
}

func (s *spool) readAt(b []byte, offset int64) (int, error) {
	for _, block := range s.blocks {
		if offset < int64(len(block)) {
			return copy(b, block[offset:]), nil
		}
		offset -= int64(len(block))
	}
	if offset >= s.onDisk {
		return copy(b, s.last[offset-s.onDisk:]), nil
	}

	n, err := s.file.ReadAt(b[:min(int64(len(b)), s.onDisk-offset)], offset)
	if err != nil {
		return 0, errSpoolFailed
	}
	return n, nil
}

// rewind makes Read begin again. fill must have ended.
func (s *spool) rewind() { s.offset = 0 }

// takeStart is like rewind, but returns what it can of the data without copying it. Read continues after that.
func (s *spool) takeStart() net.Buffers {
	start := append(make(net.Buffers, 0, len(s.blocks)+1), s.blocks...)
	s.offset = s.inMemory
	if s.onDisk == 0 {
		start = append(start, s.last)
		s.offset = s.size()
	}
	return start
}

// dropAllButLast releases the blocks and the file, which must have been read.
func (s *spool) dropAllButLast() {
	p := s.proxy
	for _, block := range s.blocks {
		p.releaseBlock(block)
	}
	p.bufferMemory.release(int64(len(s.blocks)) * copySize)

	if s.file != nil {
		s.file.Close() // its data is no longer needed
	}
	p.bufferDisk.release(s.reserved)

	s.offset -= s.inMemory + s.onDisk
	s.blocks, s.inMemory = nil, 0
	s.file = nil
	s.onDisk, s.reserved = 0, 0
}

// close waits until fill has ended, and releases everything.
func (s *spool) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.end == nil {
		s.changed.Wait()
	}

	s.dropAllButLast()
	s.proxy.releaseBlock(s.last)
	s.proxy.bufferMemory.release(spoolCost)
}
