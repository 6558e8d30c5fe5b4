package volumecopy

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

// The names in the state directory.
const (
	recordsName    = "records"
	newRecordsName = "records.new"
	linksName      = "links"
)

const (
	// maxRecords limits the memory for records to 32 MiB. Further files are compared in each round.
	maxRecords   = 2 << 20
	lockInterval = 20 * time.Millisecond
)

// roundState is what the receiver keeps in the state directory.
//
// The records name the files that need no comparison (see targetFile.record). Their file exists
// only between the end of a complete, synced round and the first change of the next round, so
// whatever a crash leaves behind is compared again.
//
// The links directory has a hard link to each file with several names that this round has seen.
// That way neither side has to keep paths in memory.
type roundState struct {
	dir       int
	space     *spaceGuard
	wasSynced bool           // the previous round was complete
	previous  []versionStamp // sorted
	file      *os.File
	writer    *bufio.Writer
	count     int
	links     int
	claimed   inodeSet // inodes of the copy that belong to a link group in this round
	sums      *roundSums
}

func openState(ctx context.Context, dir int, space *spaceGuard, o ReceiveOptions) (*roundState, error) {
	if err := lockDirectory(ctx, dir); err != nil {
		return nil, err
	}
	s := &roundState{dir: dir, space: space, links: -1, claimed: inodeSet{}}
	if o.Checksums {
		s.sums = &roundSums{final: o.Final, groups: map[linkGroup]*groupSum{}}
	}
	if err := s.prepare(ctx); err != nil {
		s.close()
		return nil, fmt.Errorf("prepare the state directory: %w", err)
	}
	return s, nil
}

// lockDirectory waits for an earlier round, whose helper process may outlive orchd for a moment.
func lockDirectory(ctx context.Context, dir int) error {
	for {
		if err := unix.Flock(dir, unix.LOCK_EX|unix.LOCK_NB); err != unix.EWOULDBLOCK {
			return os.NewSyscallError("lock the state directory", err)
		}
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(lockInterval):
		}
	}
}

func (s *roundState) prepare(ctx context.Context) (err error) {
	if err := s.loadRecords(); err != nil {
		return err
	}

	for _, name := range []string{recordsName, newRecordsName, newListName, linksName} {
		if err := removeAll(ctx, s.dir, name); err != nil {
			return err
		}
	}

	if err := s.space.reserve(2*pageSize, 2); err != nil {
		return err
	}
	if err := unix.Mkdirat(s.dir, linksName, 0o700); err != nil {
		return os.NewSyscallError("mkdir", err)
	}
	if s.links, err = openDirectory(s.dir, linksName); err != nil {
		return err
	}

	fd, err := openAt(s.dir, newRecordsName, unix.O_WRONLY|unix.O_CREAT|unix.O_EXCL)
	if err != nil {
		return err
	}

	s.file = os.NewFile(uintptr(fd), newRecordsName)
	s.writer = bufio.NewWriterSize(s.file, pageSize)

	if s.sums != nil {
		if s.sums.list, err = createList(s.dir, s.space); err != nil {
			return err
		}
	}

	if !s.wasSynced {
		return nil
	}

	return os.NewSyscallError("fsync", unix.Fsync(s.dir))
}

// loadRecords needs no checksum: a damaged record matches no file.
func (s *roundState) loadRecords() error {
	fd, err := openAt(s.dir, recordsName, unix.O_RDONLY)
	if errors.Is(err, unix.ENOENT) {
		return nil
	}
	if err != nil {
		return err
	}

	file := os.NewFile(uintptr(fd), recordsName)
	defer file.Close()

	info, err := file.Stat()
	if err != nil {
		return err
	}

	s.wasSynced, s.previous = true, make([]versionStamp, min(info.Size()/int64(len(versionStamp{})), maxRecords))
	reader := bufio.NewReader(file)
	for i := range s.previous {
		if _, err := io.ReadFull(reader, s.previous[i][:]); err != nil {
			return err
		}
	}

	slices.SortFunc(s.previous, compareStamps)
	return s.sums.loadPrevious(s.dir)
}

func compareStamps(a, b versionStamp) int { return bytes.Compare(a[:], b[:]) }

func (s *roundState) hasRecord(record versionStamp) bool {
	_, found := slices.BinarySearchFunc(s.previous, record, compareStamps)
	return found
}

func (s *roundState) addRecord(record versionStamp) error {
	s.count++
	if s.count > maxRecords {
		return nil
	}
	if s.writer.Buffered() == 0 || s.writer.Available() == 0 {
		if err := s.space.reserve(pageSize, 0); err != nil {
			return err
		}
	}
	_, err := s.writer.Write(record[:])
	return err
}

// commit may be called once the copy is on the disk. If a crash loses the records, the next round
// only takes longer, so they are not synced.
func (s *roundState) commit() error {
	if err := s.sums.commit(); err != nil {
		return err
	}
	if err := s.writer.Flush(); err != nil {
		return err
	}
	return os.NewSyscallError("rename", unix.Renameat(s.dir, newRecordsName, s.dir, recordsName))
}

func (s *roundState) close() {
	if s.sums != nil && s.sums.list != nil {
		s.sums.list.close()
	}
	if s.file != nil {
		s.file.Close()
	}
	if s.links >= 0 {
		unix.Close(s.links)
	}
	_ = unix.Flock(s.dir, unix.LOCK_UN) // closing the directory releases the lock too
}

func (g linkGroup) fileName() string { return fmt.Sprintf("%x-%x-%x", g.device, g.inode, g.fileType) }

// claim reports whether an inode of the copy may be updated in place for an entry of this group.
// It may not if that would also change a name that belongs to another file of the source.
func (s *roundState) claim(st *unix.Stat_t, group linkGroup) bool {
	if group == (linkGroup{}) {
		return st.Nlink == 1
	}
	return s.claimed.add(st)
}

// rememberName keeps the first name of a link group for the names that follow.
func (s *roundState) rememberName(dir int, name string, group linkGroup) error {
	if group == (linkGroup{}) {
		return nil
	}
	st, err := statAt(dir, name)
	if err != nil {
		return err
	}
	s.claimed.add(&st)
	if err := s.space.reserveEntry(); err != nil {
		return err
	}
	return os.NewSyscallError("link into the state directory", unix.Linkat(dir, name, s.links, group.fileName(), 0))
}

func (s *roundState) removeLinks(ctx context.Context) error {
	if len(s.claimed) == 0 {
		return nil
	}
	if err := removeContents(ctx, s.links); err != nil {
		return err
	}
	return os.NewSyscallError("fsync", unix.Fsync(s.links))
}
