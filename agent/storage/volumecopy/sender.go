package volumecopy

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"os"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

const (
	maxReplyBytes    = 4 << 10
	maxQueuedReplies = 1024
)

var errSourceChanged = errors.New("the volume changed during the final round; stop everything that writes to it")

// sender is the source side of a round. It runs three goroutines: walkDirectory announces the
// entries, readReplies reads what the receiver has of each file, and sendFiles sends what differs.
type sender struct {
	*stream
	hasher  hasher
	final   bool
	bootID  []byte
	settle  time.Duration
	hooks   SendHooks
	replies chan frame
	files   chan sourceFile

	entries, dataBytes atomic.Int64
	totalBytes         int64
}

func send(ctx context.Context, conn io.ReadWriteCloser, root *os.File, settle time.Duration, hooks SendHooks) (Stats, error) {
	s := &sender{
		stream: openStream(ctx, conn, "target"), settle: settle, hooks: hooks,
		replies: make(chan frame, maxQueuedReplies), files: make(chan sourceFile, maxOpenFiles-1),
	}
	readerDone := make(chan struct{})
	go func() {
		defer close(readerDone)
		s.readReplies()
	}()
	err := s.close(s.run(int(root.Fd())), func() { <-readerDone })
	<-readerDone
	return Stats{s.entries.Load(), s.dataBytes.Load(), s.transferred(), s.totalBytes}, err
}

func (s *sender) readReplies() {
	for {
		f, err := s.receive(nil, maxReplyBytes)
		if err != nil {
			s.fail(err)
			return
		}
		select {
		case s.replies <- f:
		case <-s.ctx.Done():
		}
		if f.kind == frameDone {
			return
		}
	}
}

func (s *sender) nextReply() (frame, error) {
	select {
	case f := <-s.replies:
		return f, nil
	case <-s.ctx.Done():
		return frame{}, context.Cause(s.ctx)
	}
}

func (s *sender) expectReply(kind frameType) (frame, error) {
	f, err := s.nextReply()
	if err == nil && f.kind != kind {
		err = f.unexpected()
	}
	return f, err
}

func (s *sender) run(root int) error {
	if err := s.readStart(); err != nil {
		return err
	}

	if s.hooks.BeforeRead != nil {
		if err := s.hooks.BeforeRead(); err != nil {
			return err
		}
	}

	before, err := summarize(s.ctx, root)
	if err != nil {
		return err
	}

	s.totalBytes = max(before.dataBytes, 0)
	if err := s.send(frameTotals, payload{}.size(s.totalBytes).size(before.diskBytes).size(before.inodes)); err != nil {
		return err
	}

	if _, err := s.expectReply(frameAccept); err != nil {
		return err
	}
	if err := s.sendTree(root); err != nil {
		return err
	}

	if s.final {
		after, err := summarize(s.ctx, root)
		if err != nil {
			return err
		}
		if after.version != before.version {
			return errSourceChanged
		}
	}

	if s.hooks.AfterRead != nil {
		s.hooks.AfterRead()
	}

	if err := s.send(frameEnd); err != nil {
		return err
	}

	_, err = s.expectReply(frameDone)
	return err
}

func (s *sender) readStart() error {
	f, err := s.expectReply(frameStart)
	if err != nil {
		return err
	}
	if version := f.size(); version != protocolVersion {
		return protocolError("it asks for version %d and this node has %d; upgrade this node", version, protocolVersion)
	}

	key := hashKey(f.take(len(hashKey{})))
	s.final = f.flag()
	if err := f.finish(); err != nil {
		return err
	}

	// A crash can lose a file's data and keep its times, so no stamp is valid after a reboot.
	if s.bootID, err = os.ReadFile("/proc/sys/kernel/random/boot_id"); err != nil {
		return err
	}

	s.hasher, err = newHasher(key)
	return err
}

func (s *sender) sendTree(root int) error {
	go func() {
		defer close(s.files)
		if err := s.walkDirectory(root, nil); err != nil {
			s.fail(err)
		}
	}()
	s.sendFiles()
	return context.Cause(s.ctx)
}

// sendFiles closes every announced file, also after a failure.
func (s *sender) sendFiles() {
	for file := range s.files {
		if s.ctx.Err() == nil {
			if err := s.sendFile(&file); err != nil {
				s.fail(file.path.wrap(err))
			}
		}
		unix.Close(file.fd)
	}
}

func (s *sender) walkDirectory(dir int, path *entryPath) error {
	if path.tooDeep() {
		return errTooDeep
	}
	if err := s.sendNames(dir); err != nil {
		return err
	}

	err := forEachName(s.ctx, dir, func(name string) error {
		child := path.child(name)
		return child.wrap(s.sendEntry(dir, child))
	})
	if err != nil {
		return err
	}

	st, err := statFile(dir)
	if err != nil {
		return err
	}

	meta, err := readMetadata(dir, &st)
	if err != nil {
		return err
	}

	return s.send(frameLeave, payload{}.metadata(meta))
}

// sendNames lets the receiver delete what is gone before it needs space for what is new.
func (s *sender) sendNames(dir int) error {
	var hashes []byte
	err := forEachName(s.ctx, dir, func(name string) (err error) {
		hashes = binary.BigEndian.AppendUint64(hashes, s.hasher.sumName(name))
		if len(hashes) == 8*hashesPerFrame {
			err, hashes = s.send(frameNames, hashes), hashes[:0]
		}
		return err
	})
	if err == nil && len(hashes) > 0 {
		err = s.send(frameNames, hashes)
	}
	if err != nil {
		return err
	}
	return s.send(frameNamesEnd)
}

func (s *sender) sendEntry(dir int, path *entryPath) error {
	s.entries.Add(1)
	name := payload{}.text(path.name)
	fd, err := openAt(dir, path.name, unix.O_PATH)
	if vanished(err) {
		if s.final {
			return errSourceChanged
		}
		return s.send(frameAbsent, name)
	}
	if err != nil {
		return err
	}

	st, err := statFile(fd)
	if err == nil && fileType(&st) == unix.S_IFREG {
		return s.announceFile(sourceFile{fd, path, st})
	}
	defer unix.Close(fd)

	if err != nil {
		return err
	}

	switch fileType(&st) {
	case unix.S_IFDIR:
		return s.sendDirectory(fd, path)
	case unix.S_IFLNK, unix.S_IFIFO:
		return s.sendSpecial(fd, name, &st)
	}

	return s.send(frameAbsent, name)
}

func (s *sender) sendDirectory(fd int, path *entryPath) error {
	name := payload{}.text(path.name)
	dir, err := openDirectory(fd, ".")
	if vanished(err) {
		return s.send(frameAbsent, name)
	}
	if err != nil {
		return err
	}
	defer unix.Close(dir)
	if err := s.send(frameDirectory, name); err != nil {
		return err
	}
	return s.walkDirectory(dir, path)
}

func (s *sender) sendSpecial(fd int, name payload, st *unix.Stat_t) error {
	meta, err := readMetadata(fd, st)
	var target string
	if err == nil && fileType(st) == unix.S_IFLNK {
		target, err = readLink(fd)
	}
	if err != nil {
		return err
	}
	return s.send(frameSpecial, name.linkGroup(linkGroupOf(st)).text(target).metadata(meta))
}

// announceFile passes the descriptor on to sendFiles, which never stops taking files.
func (s *sender) announceFile(file sourceFile) error {
	s.files <- file
	version := stampOf(s.bootID, &file.stat)
	return s.send(frameFile, payload{}.text(file.path.name).linkGroup(linkGroupOf(&file.stat)).
		size(file.stat.Size).bytes(version[:]).flag(isSparse(&file.stat)))
}
