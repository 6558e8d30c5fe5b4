package volumecopy

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"orch/agent/lib/disk"
)

// targetFile is a regular file of the copy that waits for its content.
type targetFile struct {
	fileWriter
	path    *entryPath
	inode   inodeID
	size    int64
	source  versionStamp
	group   linkGroup
	counted int64       // how much of size is in Stats.Bytes
	hashed  atomic.Bool // sendReplies no longer uses fd
	sum     *contentSum // nil without checksums
}

// reply is the response to one frameFile: the hashes of file, or frameSkip if that is nil.
type reply struct {
	file   *targetFile
	isLink bool
}

func (r *receiver) queueReply(response reply) error {
	select {
	case r.replies <- response:
		if len(r.pending) <= maxOpenFiles {
			return nil
		}
	default:
	}
	return protocolError("more than %d files are open", maxOpenFiles)
}

func (r *receiver) receiveFile(f *frame, dir *openDir, path *entryPath) error {
	file := &targetFile{path: path, group: f.linkGroup(), size: f.size(), source: versionStamp(f.take(len(versionStamp{})))}
	file.space, file.sparse = r.space, f.flag()
	if err := f.finish(); err != nil {
		return err
	}

	linked, err := r.linkToEarlierName(dir, path.name, file.group)
	if err != nil {
		return err
	}

	if linked {
		if err := r.state.sums.addLink(file); err != nil {
			return err
		}
		return r.queueReply(reply{isLink: true})
	}

	st, err := statAt(dir.fd, path.name)
	if err != nil && !vanished(err) {
		return err
	}

	// A directory that changes while it is listed can yield a name twice.
	reusable := err == nil && fileType(&st) == unix.S_IFREG && r.state.claim(&st, file.group) &&
		!slices.ContainsFunc(r.pending, func(other *targetFile) bool { return other.inode == inodeOf(&st) })
	record := file.record(&st)
	skip := reusable && r.state.hasRecord(record)
	if skip {
		if skip, err = r.state.sums.keep(file); err != nil {
			return err
		}
	}

	var response reply
	if skip {
		r.stats.Bytes += file.size
		err = r.state.addRecord(record)
	} else {
		response.file = file
		err = r.openFile(dir, file, reusable)
	}
	if err == nil {
		err = r.state.rememberName(dir.fd, path.name, file.group)
	}
	if err != nil {
		return err
	}

	return r.queueReply(response)
}

// record returns a stamp that records that this version of the target equals that version of the
// source.
func (file *targetFile) record(target *unix.Stat_t) versionStamp {
	st := *target
	if file.group != (linkGroup{}) {
		st.Ctim = unix.Timespec{} // each round changes it, by the link in the state directory
	}
	return stampOf(file.source[:], &st)
}

// openFile opens or creates the file, gives it its size and adds it to the pending files.
func (r *receiver) openFile(dir *openDir, file *targetFile, reuse bool) (err error) {
	if reuse {
		file.fd, err = openAt(dir.fd, file.path.name, unix.O_RDWR|unix.O_NONBLOCK)
	}
	if !reuse || errors.Is(err, unix.EACCES) || errors.Is(err, unix.ETXTBSY) {
		if err := r.prepareEntry(dir, file.path.name); err != nil {
			return err
		}
		file.isNew = true
		file.fd, err = openAt(dir.fd, file.path.name, unix.O_RDWR|unix.O_CREAT|unix.O_EXCL)
	}
	if err != nil {
		return err
	}

	r.pending = append(r.pending, file)
	st, err := statFile(file.fd)
	if err != nil {
		return err
	}

	file.inode = inodeOf(&st)
	r.state.sums.begin(file, st.Size)
	if st.Size == file.size {
		return nil
	}

	return os.NewSyscallError("truncate", unix.Ftruncate(file.fd, file.size))
}

func (r *receiver) sendReplies() {
	for response := range r.replies {
		var err error
		if response.file == nil {
			err = r.send(frameSkip, payload{}.flag(response.isLink))
		} else if err = r.handleFileError(response.file, r.sendHashes(response.file)); err == nil {
			response.file.hashed.Store(true)
			err = r.send(frameHashesEnd)
		}
		if err != nil {
			r.fail(err)
			return
		}
	}
}

// handleFileError adds the path to err. After a disk error it removes the file, because every later
// round would fail on the same sector.
func (r *receiver) handleFileError(file *targetFile, err error) error {
	if isDiskError(err) {
		removeDamagedFile(r.root, string(file.path.appendTo(nil)))
	}
	return file.path.wrap(err)
}

// sendHashes runs while blocks of the same file are written. The sender sends a block only after
// it has seen the hashes up to that block, so the two never meet.
func (r *receiver) sendHashes(file *targetFile) error {
	if file.isNew {
		return nil
	}

	buf := blockBuffers.Get().(*[blockSize]byte)
	defer blockBuffers.Put(buf)

	blocks := dataBlocks{fd: file.fd, size: file.size}
	var hashes payload
	for count := 1; r.ctx.Err() == nil; count++ {
		index, err := blocks.next()
		if err != nil {
			return err
		}
		if index == noBlock {
			return r.send(frameHashes, hashes)
		}

		data := buf[:blockLength(file.size, index)]
		if err := readPadded(file.fd, data, index*blockSize); err != nil {
			return err
		}

		if file.sum != nil && !file.sum.isCarried {
			file.sum.before.add(data, index*blockSize)
		}

		hash := r.hasher.sum(data)
		hashes = hashes.size(index).bytes(hash[:])
		if count%hashesPerFrame == 0 {
			if err := r.send(frameHashes, hashes); err != nil {
				return err
			}
			hashes = hashes[:0]
		}
	}

	return context.Cause(r.ctx)
}

func (r *receiver) handleContent(f *frame, file *targetFile) error {
	if f.kind == frameFileEnd && file.hashed.Load() {
		return r.finishFile(f, file)
	}
	if f.kind != frameBlock && f.kind != frameHole {
		return f.unexpected()
	}

	index := f.size()
	if index >= blockCount(file.size) {
		return protocolError("block %d of a file of %d bytes", index, file.size)
	}

	offset, length := index*blockSize, blockLength(file.size, index)
	r.countBytes(file, offset+int64(length))
	if err := file.removeFromSum(offset, length); err != nil {
		return err
	}

	if f.kind == frameHole {
		if err := f.finish(); err != nil {
			return err
		}
		return file.punchHole(offset, length)
	}

	hash, data := blockHash(f.take(len(blockHash{}))), f.take(length)
	if err := f.finish(); err != nil {
		return err
	}
	if err := file.write(data, offset); err != nil {
		return err
	}

	// The hash is checked against what the file now holds, which also covers the writing of holes.
	if err := readPadded(file.fd, data, offset); err != nil {
		return err
	}
	if r.hasher.sum(data) != hash {
		return fmt.Errorf("the block at offset %d does not match its hash after it was written; check the memory and disks of both nodes",
			offset)
	}

	if file.sum != nil {
		file.sum.added.add(data, offset)
	}

	return nil
}

func (r *receiver) countBytes(file *targetFile, upTo int64) {
	r.stats.Bytes += upTo - file.counted
	file.counted = upTo
}

func (r *receiver) finishFile(f *frame, file *targetFile) error {
	trusted := f.flag()
	if _, err := r.applyMetadata(f, file.fd); err != nil {
		return err
	}

	st, err := statFile(file.fd)
	if err == nil && trusted {
		err = r.state.addRecord(file.record(&st))
	}
	if err != nil {
		return err
	}
	if err := r.state.sums.finish(file); err != nil {
		return err
	}

	r.countBytes(file, file.size)
	file.finish()
	r.changes.add(file.fd)
	r.pending = r.pending[1:]
	return nil
}

// maxSingleSyncs is how many inodes are synced one by one. With more, the file system is synced.
const maxSingleSyncs = 64

// changedInodes tracks what must be synced. Syncing the file system also waits for the writes of
// other services, which a short final round should not do.
type changedInodes struct {
	fds     []int
	syncAll bool
}

// add takes over the descriptor of an inode that has changed.
func (c *changedInodes) add(fd int) {
	if len(c.fds) == maxSingleSyncs {
		c.syncAll = true
	}
	if !c.syncAll {
		c.fds = append(c.fds, fd)
	} else {
		unix.Close(fd)
	}
}

func (c *changedInodes) sync(root int) error {
	if c.syncAll {
		return disk.SyncFileSystemFD(root)
	}
	for _, fd := range c.fds {
		if err := unix.Fsync(fd); err != nil {
			return os.NewSyscallError("fsync", err)
		}
	}
	return nil
}

func (c *changedInodes) close() {
	for _, fd := range c.fds {
		unix.Close(fd)
	}
}
