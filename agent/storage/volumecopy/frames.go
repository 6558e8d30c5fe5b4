package volumecopy

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// protocolVersion is sent in frameStart. Nodes of two releases copy to each other, so a sender
// must keep serving every released version.
const protocolVersion = 1

const (
	frameHeaderBytes = 5 // the type, and the length of the payload in big-endian order
	maxFrameBytes    = 1 << 20
	hashesPerFrame   = 128
	// maxOpenFiles is how many regular files the sender may announce before it has finished the first.
	maxOpenFiles = 256
)

// frameType says what a frame's payload holds. Numbers are varints; strings start with their length.
type frameType byte

// Frames of both sides.
const (
	framePing  frameType = 1
	frameError frameType = 2 // out of space?, text
)

// Frames of the receiver. It responds to each frameFile, in order, with frameSkip or with any number
// of frameHashes and one frameHashesEnd.
const (
	frameStart     frameType = 10 // version, hash key, final?
	frameAccept    frameType = 11 // there is space for the totals
	frameSkip      frameType = 12 // another name of an earlier file?
	frameHashes    frameType = 13 // repeated: block index, hash
	frameHashesEnd frameType = 14
	frameDone      frameType = 15 // the copy is on the disk
)

// Frames of the sender that describe the tree, depth first. The root is open from the start.
const (
	frameTotals    frameType = 20 // data bytes, disk bytes, inodes
	frameDirectory frameType = 21 // name
	frameNames     frameType = 22 // repeated: hash of a name in the open directory
	frameNamesEnd  frameType = 23 // other names are to be deleted
	frameLeave     frameType = 24 // metadata of the open directory
	frameFile      frameType = 25 // name, link group, size, stamp, sparse?
	frameSpecial   frameType = 26 // name, link group, target of a symbolic link or "" for a FIFO, metadata
	frameAbsent    frameType = 27 // name that vanished or is not copied
	frameEnd       frameType = 28
)

// Frames of the sender that belong to the oldest file that was neither skipped nor ended.
const (
	frameBlock   frameType = 30 // block index, hash, data
	frameHole    frameType = 31 // block index
	frameFileEnd frameType = 32 // can the stamp be trusted?, metadata
)

var errProtocol = errors.New("the peer does not follow the volume copy protocol")

func protocolError(format string, args ...any) error {
	return fmt.Errorf("%w: %s", errProtocol, fmt.Sprintf(format, args...))
}

// frame is a received frame. Its methods consume the payload; after a malformed value they return
// zero values, and finish returns the error.
type frame struct {
	kind      frameType
	payload   []byte
	malformed bool
}

// readFrame reads a frame of at most limit bytes, into buf if that is large enough.
func readFrame(r io.Reader, buf []byte, limit uint32) (frame, error) {
	var header [frameHeaderBytes]byte
	if _, err := io.ReadFull(r, header[:]); err != nil {
		return frame{}, err
	}
	length := binary.BigEndian.Uint32(header[1:])
	if length > limit {
		return frame{}, protocolError("a frame of %d bytes", length)
	}
	buf = slices.Grow(buf[:0], int(length))[:length]
	_, err := io.ReadFull(r, buf)
	return frame{kind: frameType(header[0]), payload: buf}, err
}

func (f *frame) unexpected() error { return protocolError("unexpected frame of type %d", f.kind) }

func (f *frame) finish() error {
	if f.malformed || len(f.payload) > 0 {
		return protocolError("malformed frame of type %d", f.kind)
	}
	return nil
}

func (f *frame) reject() { f.malformed, f.payload = true, nil }

func (f *frame) number(limit uint64) uint64 {
	value, n := binary.Uvarint(f.payload)
	if n <= 0 || value > limit {
		f.reject()
		return 0
	}
	f.payload = f.payload[n:]
	return value
}

func (f *frame) size() int64 { return int64(f.number(math.MaxInt64)) }

func (f *frame) flag() bool { return f.number(1) == 1 }

// take returns the next n bytes, which must be at most a block.
func (f *frame) take(n int) []byte {
	if n > len(f.payload) {
		f.reject()
		return zeroBlock[:n]
	}
	taken := f.payload[:n]
	f.payload = f.payload[n:]
	return taken
}

func (f *frame) text() string { return string(f.take(int(f.number(blockSize)))) }

// name returns the name of an entry, which cannot lead out of its directory.
func (f *frame) name() string {
	name := f.text()
	if name == "" || name == "." || name == ".." || strings.ContainsAny(name, "/\x00") {
		f.reject()
	}
	return name
}

func (f *frame) metadata() metadata {
	m := metadata{mode: uint32(f.number(0o7777)), uid: uint32(f.number(math.MaxUint32)), gid: uint32(f.number(math.MaxUint32))}
	m.mtime = unix.Timespec{Sec: int64(f.number(math.MaxUint64)), Nsec: int64(f.number(999_999_999))}
	for len(f.payload) > 0 {
		if m.xattrs == nil {
			m.xattrs = map[string]string{}
		}
		if name, value := f.text(), f.text(); !belongsToHost(name) {
			m.xattrs[name] = value
		}
	}
	return m
}

// linkGroup is the same for all names of one inode of the source, and zero if it has only one.
type linkGroup struct {
	inodeID
	fileType uint32
}

func linkGroupOf(st *unix.Stat_t) linkGroup {
	if !hasOtherNames(st) {
		return linkGroup{}
	}
	return linkGroup{inodeOf(st), fileType(st)}
}

func (f *frame) linkGroup() linkGroup {
	return linkGroup{inodeID{f.number(math.MaxUint64), f.number(math.MaxUint64)}, uint32(f.number(unix.S_IFMT))}
}

// payload builds the payload of a frame.
type payload []byte

func (p payload) number(n uint64) payload { return binary.AppendUvarint(p, n) }

func (p payload) size(n int64) payload { return p.number(uint64(n)) }

func (p payload) flag(set bool) payload {
	if set {
		return append(p, 1)
	}
	return append(p, 0)
}

func (p payload) bytes(b []byte) payload { return append(p, b...) }

func (p payload) text(s string) payload { return append(p.number(uint64(len(s))), s...) }

func (p payload) linkGroup(g linkGroup) payload {
	return p.number(g.device).number(g.inode).number(uint64(g.fileType))
}

// metadata must come last, because the extended attributes take the rest of the payload.
func (p payload) metadata(m metadata) payload {
	p = p.number(uint64(m.mode)).number(uint64(m.uid)).number(uint64(m.gid)).size(m.mtime.Sec).size(m.mtime.Nsec)
	for name, value := range m.xattrs {
		p = p.text(name).text(value)
	}
	return p
}
