package volumecopy

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"io"
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

const (
	progressInterval = 200 * time.Millisecond
	// maxDirectoryNames limits the entries of one directory. Each takes 8 bytes of memory.
	maxDirectoryNames = 16 << 20
)

// receiver is the target side of a round. One goroutine reads frames and changes the copy, and
// never waits for the sender to read. A second one, sendReplies, hashes files and replies.
type receiver struct {
	*stream
	options ReceiveOptions
	hasher  hasher
	space   *spaceGuard
	state   *roundState
	changes changedInodes

	root    int
	open    []openDir // from the root to the directory that entries belong to
	names   []uint64  // hashes of the source's names in that directory
	pending []*targetFile
	replies chan reply

	stats      Stats
	reportedAt time.Time
}

type openDir struct {
	fd      int
	path    *entryPath
	changed bool
}

func receive(ctx context.Context, conn io.ReadWriteCloser, root, stateDir *os.File, o ReceiveOptions) (Stats, error) {
	r := &receiver{
		stream: openStream(ctx, conn, "source"), options: o, root: int(root.Fd()),
		space: &spaceGuard{dir: int(root.Fd()), minFree: o.MinFree}, replies: make(chan reply, maxOpenFiles),
	}
	err := r.close(markNoSpace(r.run(r.root, int(stateDir.Fd()))), r.discardInput)
	r.reportProgress()
	return r.stats, err
}

func (r *receiver) run(root, stateDir int) (err error) {
	if r.state, err = openState(r.ctx, stateDir, r.space, r.options); err != nil {
		return err
	}
	defer r.state.close()
	defer r.changes.close()

	r.changes.syncAll = !r.state.wasSynced
	if err := r.start(root); err != nil {
		return err
	}
	if err := r.receiveTree(root); err != nil {
		return err
	}

	if err := r.state.removeLinks(r.ctx); err != nil {
		return err
	}
	if err := r.changes.sync(root); err != nil {
		return err
	}
	if err := r.state.commit(); err != nil {
		return err
	}

	return r.send(frameDone)
}

// start exchanges the first frames and checks that the copy will fit.
func (r *receiver) start(root int) (err error) {
	var key hashKey
	rand.Read(key[:])
	if r.hasher, err = newHasher(key); err != nil {
		return err
	}
	if err := r.send(frameStart, payload{}.size(protocolVersion).bytes(key[:]).flag(r.options.Final)); err != nil {
		return err
	}

	f, err := r.receive(nil, maxFrameBytes)
	if err != nil {
		return err
	}
	if f.kind != frameTotals {
		return f.unexpected()
	}

	r.stats.TotalBytes = f.size()
	bytes, inodes := f.size(), f.size()
	if err := f.finish(); err != nil {
		return err
	}

	if _, _, err = r.space.check(bytes, inodes); errors.Is(err, ErrNoSpace) {
		var present treeSummary
		if present, err = summarize(r.ctx, root); err == nil && (bytes > present.diskBytes || inodes > present.inodes) {
			_, _, err = r.space.check(max(bytes-present.diskBytes, 0), inodes-present.inodes)
		}
	}
	if err != nil {
		return err
	}

	r.reportProgress()
	return r.send(frameAccept)
}

func (r *receiver) reportProgress() {
	r.reportedAt, r.stats.SentBytes = time.Now(), r.transferred()
	if r.options.Progress != nil {
		r.options.Progress(r.stats)
	}
}

func (r *receiver) receiveTree(root int) error {
	fd, err := openWritableDirectory(root, ".")
	if err != nil {
		return err
	}

	r.open = []openDir{{fd: fd}}
	repliesDone := make(chan struct{})
	go func() {
		defer close(repliesDone)
		r.sendReplies()
	}()

	if err = r.handleFrames(); err != nil {
		r.fail(markNoSpace(err))
	}

	close(r.replies)
	<-repliesDone

	for _, dir := range r.open {
		unix.Close(dir.fd)
	}

	for _, file := range r.pending {
		unix.Close(file.fd)
	}

	return err
}

func (r *receiver) handleFrames() error {
	buf := make([]byte, 2*blockSize)
	for r.ctx.Err() == nil {
		f, err := r.receive(buf, maxFrameBytes)
		if err != nil {
			return err
		}

		switch {
		case f.kind == frameEnd && len(r.open) == 0 && len(r.pending) == 0:
			return f.finish()
		case f.kind >= frameBlock && len(r.pending) > 0:
			file := r.pending[0]
			err = r.handleFileError(file, r.handleContent(&f, file))
		case len(r.open) > 0:
			err = r.handleTree(&f, &r.open[len(r.open)-1])
		default:
			err = f.unexpected()
		}
		if err != nil {
			return err
		}

		if time.Since(r.reportedAt) >= progressInterval {
			r.reportProgress()
		}
	}

	return context.Cause(r.ctx)
}

func (r *receiver) handleTree(f *frame, dir *openDir) error {
	switch f.kind {
	case frameNames:
		for len(f.payload) > 0 {
			r.names = append(r.names, binary.BigEndian.Uint64(f.take(8)))
		}
		if len(r.names) > maxDirectoryNames {
			return dir.path.wrap(errors.New("the directory has more than 16 million entries; split it"))
		}
		return f.finish()
	case frameNamesEnd:
		return dir.path.wrap(r.deleteOtherNames(dir))
	case frameLeave:
		return dir.path.wrap(r.leaveDirectory(f, dir))
	case frameDirectory, frameFile, frameSpecial, frameAbsent:
		r.stats.Files++
		path := dir.path.child(f.name())
		return path.wrap(r.handleEntry(f, dir, path))
	}

	return f.unexpected()
}

func (r *receiver) handleEntry(f *frame, dir *openDir, path *entryPath) error {
	switch f.kind {
	case frameFile:
		return r.receiveFile(f, dir, path)
	case frameSpecial:
		return r.receiveSpecial(f, dir, path.name)
	}
	if err := f.finish(); err != nil {
		return err
	}
	if f.kind == frameDirectory {
		return r.enterDirectory(dir, path)
	}
	return r.remove(dir, path.name)
}

func (r *receiver) remove(dir *openDir, name string) error {
	dir.changed = true
	return removeAll(r.ctx, dir.fd, name)
}

// prepareEntry removes what has the name of a new entry, and reserves space for that entry.
func (r *receiver) prepareEntry(dir *openDir, name string) error {
	if err := r.remove(dir, name); err != nil {
		return err
	}
	return r.space.reserveEntry()
}

func (r *receiver) deleteOtherNames(dir *openDir) error {
	names := r.names
	r.names = nil
	slices.Sort(names)
	return forEachName(r.ctx, dir.fd, func(name string) error {
		if _, keep := slices.BinarySearch(names, r.hasher.sumName(name)); keep {
			return nil
		}
		return dir.path.child(name).wrap(r.remove(dir, name))
	})
}

func (r *receiver) enterDirectory(parent *openDir, path *entryPath) error {
	if path.tooDeep() {
		return errTooDeep
	}

	fd, err := openWritableDirectory(parent.fd, path.name)
	isNew := vanished(err)
	if isNew {
		if err := r.prepareEntry(parent, path.name); err != nil {
			return err
		}
		if err := unix.Mkdirat(parent.fd, path.name, 0o700); err != nil {
			return os.NewSyscallError("mkdir", err)
		}
		fd, err = openDirectory(parent.fd, path.name)
	}
	if err == nil {
		r.open = append(r.open, openDir{fd, path, isNew})
	}

	return err
}

// leaveDirectory may set the directory's time while files in it are pending, because they exist.
func (r *receiver) leaveDirectory(f *frame, dir *openDir) error {
	changed, err := r.applyMetadata(f, dir.fd)
	if err != nil {
		return err
	}
	if changed || dir.changed {
		r.changes.add(dir.fd)
	} else {
		unix.Close(dir.fd)
	}
	r.open = r.open[:len(r.open)-1]
	return nil
}

// applyMetadata applies the metadata with which a frame ends.
func (r *receiver) applyMetadata(f *frame, fd int) (changed bool, err error) {
	size := len(f.payload)
	meta := f.metadata()
	if err := f.finish(); err != nil {
		return false, err
	}
	if len(meta.xattrs) > 0 {
		if err := r.space.reserve(int64(size), 0); err != nil {
			return false, err
		}
	}
	return meta.apply(fd)
}

// receiveSpecial handles a symbolic link or a FIFO.
func (r *receiver) receiveSpecial(f *frame, dir *openDir, name string) error {
	group, target := f.linkGroup(), f.text()
	if f.malformed {
		return f.finish()
	}
	if linked, err := r.linkToEarlierName(dir, name, group); linked || err != nil {
		return err
	}

	if !r.canKeepSpecial(dir.fd, name, target, group) {
		if err := r.prepareEntry(dir, name); err != nil {
			return err
		}
		if err := createSpecial(dir.fd, name, target); err != nil {
			return err
		}
	}

	fd, err := openAt(dir.fd, name, unix.O_PATH)
	if err != nil {
		return err
	}
	defer unix.Close(fd)

	changed, err := r.applyMetadata(f, fd)
	if err != nil {
		return err
	}

	r.changes.syncAll = r.changes.syncAll || changed // fsync does not work on these
	return r.state.rememberName(dir.fd, name, group)
}

func (r *receiver) canKeepSpecial(dir int, name, target string, group linkGroup) bool {
	fd, err := openAt(dir, name, unix.O_PATH)
	if err != nil {
		return false
	}
	defer unix.Close(fd)
	st, err := statFile(fd)
	if err != nil || !r.state.claim(&st, group) {
		return false
	}
	if target == "" {
		return fileType(&st) == unix.S_IFIFO
	}
	present, err := readLink(fd)
	return err == nil && present == target
}

// createSpecial creates a symbolic link, or a FIFO if target is empty.
func createSpecial(dir int, name, target string) error {
	if target == "" {
		return os.NewSyscallError("mkfifo", unix.Mkfifoat(dir, name, 0o600))
	}
	return os.NewSyscallError("symlink", unix.Symlinkat(target, dir, name))
}

// linkToEarlierName makes name a hard link, if this round has already seen its group.
func (r *receiver) linkToEarlierName(dir *openDir, name string, group linkGroup) (linked bool, err error) {
	if group == (linkGroup{}) {
		return false, nil
	}

	earlier, err := statAt(r.state.links, group.fileName())
	if vanished(err) {
		return false, nil
	}
	if err != nil {
		return false, err
	}

	if present, err := statAt(dir.fd, name); err == nil && inodeOf(&present) == inodeOf(&earlier) {
		return true, nil
	}
	if err := r.prepareEntry(dir, name); err != nil {
		return false, err
	}

	r.changes.syncAll = true // the inode's count of links changes too
	return true, os.NewSyscallError("link", unix.Linkat(r.state.links, group.fileName(), dir.fd, name, 0))
}
