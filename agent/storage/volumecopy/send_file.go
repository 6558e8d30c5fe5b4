package volumecopy

import (
	"context"
	"errors"
	"time"

	"golang.org/x/sys/unix"

	"orch/agent/lib/disk"
)

// settleTime is how old a file's last change must be before its stamp is trusted. A second change
// within one tick of the file system's clock would leave the times as they are.
const settleTime = time.Second

// sourceFile is a regular file that was announced to the receiver.
type sourceFile struct {
	fd   int // opened with O_PATH
	path *entryPath
	stat unix.Stat_t
}

func (s *sender) sendFile(file *sourceFile) error {
	reply, err := s.nextReply()
	if err != nil {
		return err
	}

	if reply.kind == frameSkip {
		if isLink := reply.flag(); !isLink {
			s.dataBytes.Add(file.stat.Size)
		}
		return reply.finish()
	}

	theirs := &targetHashes{sender: s, frame: reply, size: file.stat.Size, index: -1}
	trusted, err := s.sendContent(file, theirs)
	if err != nil {
		return err
	}

	meta, err := readMetadata(file.fd, &file.stat)
	if err != nil {
		return err
	}

	after, err := statFile(file.fd)
	if err != nil {
		return err
	}

	unchanged := stampOf(nil, &after) == stampOf(nil, &file.stat)
	if s.final && !unchanged {
		return errSourceChanged
	}

	s.dataBytes.Add(file.stat.Size)
	return s.send(frameFileEnd, payload{}.flag(trusted && unchanged).metadata(meta))
}

// sendContent reports whether any later write to the file is certain to change its stamp.
func (s *sender) sendContent(file *sourceFile, theirs *targetHashes) (trusted bool, err error) {
	fd, err := reopenForReading(file.fd)
	if errors.Is(err, unix.EWOULDBLOCK) && !s.final {
		// The service holds a lease on the file. A later round will get it.
		for err = nil; err == nil && theirs.index != noBlock; {
			err = theirs.advance()
		}
		return false, err
	}
	if err != nil {
		return false, err
	}
	defer unix.Close(fd)
	trusted = s.hasSettled(&file.stat) && protectMappedPages(fd)
	return trusted, s.sendChangedBlocks(fd, file.stat.Size, theirs)
}

func (s *sender) hasSettled(st *unix.Stat_t) bool {
	age := time.Since(time.Unix(st.Ctim.Unix()))
	if st.Ctim.Nsec == 0 { // the file system may store whole seconds
		age -= time.Second
	}
	return age >= s.settle
}

// protectMappedPages reports whether the next write through mmap will update the file's times.
// Only a write to a clean page does, so the dirty pages are written out. File systems other than
// these, tmpfs for one, give no such promise, and their files are compared in every round.
func protectMappedPages(fd int) bool {
	fs, err := disk.StatFD(fd)
	if err != nil {
		return false
	}
	switch fs.Type {
	case unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.BTRFS_SUPER_MAGIC:
		return unix.SyncFileRange(fd, 0, 0, unix.SYNC_FILE_RANGE_WRITE_AND_WAIT) == nil
	}
	return false
}

// sendChangedBlocks merges our blocks with the receiver's; both are listed in ascending order.
func (s *sender) sendChangedBlocks(fd int, size int64, theirs *targetHashes) error {
	buf := blockBuffers.Get().(*[blockSize]byte)
	defer blockBuffers.Put(buf)

	ours := dataBlocks{fd: fd, size: size}
	if err := theirs.advance(); err != nil {
		return err
	}

	for s.ctx.Err() == nil {
		index, err := ours.next()
		for err == nil && theirs.index < index {
			if err = s.send(frameHole, payload{}.size(theirs.index)); err == nil {
				err = theirs.advance()
			}
		}
		if err != nil || index == noBlock {
			return err
		}

		data := buf[:blockLength(size, index)]
		if err := readPadded(fd, data, index*blockSize); err != nil {
			return err
		}
		if hash := s.hasher.sum(data); theirs.index != index || theirs.hash != hash {
			err = s.send(frameBlock, payload{}.size(index), hash[:], data)
		}
		if err == nil && theirs.index == index {
			err = theirs.advance()
		}
		if err != nil {
			return err
		}
	}

	return context.Cause(s.ctx)
}

// targetHashes reads the hashes of the blocks that the receiver has of one file.
type targetHashes struct {
	sender *sender
	frame  frame
	size   int64
	index  int64 // noBlock after the last one
	hash   blockHash
}

func (t *targetHashes) advance() (err error) {
	for t.frame.kind == frameHashes && len(t.frame.payload) == 0 {
		if t.frame, err = t.sender.nextReply(); err != nil {
			return err
		}
	}

	switch t.frame.kind {
	case frameHashesEnd:
		t.index = noBlock
		return t.frame.finish()
	case frameHashes:
		previous := t.index
		t.index, t.hash = t.frame.size(), blockHash(t.frame.take(len(t.hash)))
		if t.frame.malformed || t.index <= previous || t.index >= blockCount(t.size) {
			return protocolError("a hash of block %d after block %d", t.index, previous)
		}
		return nil
	}

	return t.frame.unexpected()
}
