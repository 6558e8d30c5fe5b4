package volumecopy

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

const (
	// maxDepth limits the nesting of directories, since each level holds a file descriptor.
	maxDepth = 4096
	// maxShownPath limits the length of a path in an error.
	maxShownPath = 300
)

var errTooDeep = fmt.Errorf("directories are nested more than %d deep; remove or flatten them", maxDepth)

// entryPath is a path below the volume's root, which is nil. Entries share their parents, so a
// deep tree takes little memory.
type entryPath struct {
	parent *entryPath
	name   string
	depth  int
}

func (p *entryPath) child(name string) *entryPath {
	if p == nil {
		return &entryPath{nil, name, 1}
	}
	return &entryPath{p, name, p.depth + 1}
}

func (p *entryPath) tooDeep() bool { return p != nil && p.depth > maxDepth }

func (p *entryPath) String() string {
	var names []string
	for ; p != nil; p = p.parent {
		names = append(names, p.name)
	}
	names = append(names, ".")
	slices.Reverse(names)
	return strings.Join(names, "/")
}

// pathError names the entry at which something failed.
type pathError struct {
	path string
	err  error
}

func (e *pathError) Unwrap() error { return e.err }

func (e *pathError) Error() string {
	path := e.path
	if len(path) > maxShownPath {
		path = "..." + path[len(path)-maxShownPath:]
	}
	return fmt.Sprintf("%q: %v", path, e.err)
}

// wrap adds the path to an error that has none yet.
func (p *entryPath) wrap(err error) error {
	if _, has := errors.AsType[*pathError](err); err == nil || has {
		return err
	}
	return &pathError{p.String(), err}
}

// openRoot opens a directory that orchd chose, so links in its path are trusted.
func openRoot(dir string) (*os.File, error) {
	return os.OpenFile(dir, os.O_RDONLY|unix.O_DIRECTORY, 0)
}

// openAt opens one name in a directory and never follows a link.
func openAt(dir int, name string, flags int) (int, error) {
	for {
		fd, err := unix.Openat(dir, name, flags|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0o600)
		if err != unix.EINTR {
			return fd, os.NewSyscallError("open", err)
		}
	}
}

func openDirectory(dir int, name string) (int, error) {
	return openAt(dir, name, unix.O_RDONLY|unix.O_DIRECTORY)
}

func statAt(dir int, name string) (st unix.Stat_t, err error) {
	err = unix.Fstatat(dir, name, &st, unix.AT_SYMLINK_NOFOLLOW|unix.AT_EMPTY_PATH)
	return st, os.NewSyscallError("stat", err)
}

func statFile(fd int) (unix.Stat_t, error) { return statAt(fd, "") }

func fileType(st *unix.Stat_t) uint32 { return st.Mode & unix.S_IFMT }

// descriptorPath names exactly the inode that fd refers to, even a symbolic link. It serves the
// system calls that do not accept an O_PATH descriptor.
func descriptorPath(fd int) string { return "/proc/self/fd/" + strconv.Itoa(fd) }

// reopenForReading turns the O_PATH descriptor of a regular file into one that can be read.
// Opening the name instead could open a FIFO or device that has just taken its place.
// O_NONBLOCK keeps a lease from blocking the call.
func reopenForReading(fd int) (int, error) {
	const flags = unix.O_RDONLY | unix.O_NONBLOCK | unix.O_CLOEXEC
	file, err := unix.Open(descriptorPath(fd), flags|unix.O_NOATIME, 0)
	if err == unix.EPERM {
		file, err = unix.Open(descriptorPath(fd), flags, 0)
	}
	return file, os.NewSyscallError("open", err)
}

func readLink(fd int) (string, error) {
	var buf [unix.PathMax]byte
	n, err := unix.Readlinkat(fd, "", buf[:])
	if err != nil {
		return "", os.NewSyscallError("readlink", err)
	}
	return string(buf[:n]), nil
}

// vanished reports whether an error means that an entry was removed or replaced meanwhile.
func vanished(err error) bool {
	return errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ENOTDIR) || errors.Is(err, unix.ELOOP)
}

// forEachName lists a directory from its start, in the file system's order and in constant memory.
func forEachName(ctx context.Context, dir int, visit func(name string) error) error {
	if _, err := unix.Seek(dir, 0, 0); err != nil {
		return os.NewSyscallError("seek", err)
	}

	buf := make([]byte, 2048)
	var names []string
	for {
		n, err := unix.ReadDirent(dir, buf)
		switch {
		case err == unix.EINTR:
			continue
		case err == unix.ENOENT: // the directory has been removed
			return nil
		case err == nil && n == 0: // end of the directory
			return nil
		case err != nil:
			return os.NewSyscallError("read directory", err)
		}

		_, _, names = unix.ParseDirent(buf[:n], -1, names[:0])
		for _, name := range names {
			if ctx.Err() != nil {
				return context.Cause(ctx)
			}
			if err := visit(name); err != nil {
				return err
			}
		}
	}
}

// removeAll removes a name and all below it. A name that is missing is not an error.
func removeAll(ctx context.Context, dir int, name string) error {
	err := unix.Unlinkat(dir, name, 0)
	if err == nil || err == unix.ENOENT {
		return nil
	}
	if err != unix.EISDIR {
		return os.NewSyscallError("unlink", err)
	}
	child, err := openWritableDirectory(dir, name)
	if err != nil {
		return err
	}
	defer unix.Close(child)
	if err := removeContents(ctx, child); err != nil {
		return err
	}
	return os.NewSyscallError("rmdir", unix.Unlinkat(dir, name, unix.AT_REMOVEDIR))
}

func removeContents(ctx context.Context, dir int) error {
	return forEachName(ctx, dir, func(name string) error { return removeAll(ctx, dir, name) })
}

// openWritableDirectory opens a directory of the target. A user other than root first has to give
// itself the permission to write to it.
func openWritableDirectory(dir int, name string) (int, error) {
	fd, err := openDirectory(dir, name)
	if err == nil && os.Geteuid() != 0 {
		if st, err := statFile(fd); err == nil && st.Mode&0o700 != 0o700 {
			_ = unix.Fchmod(fd, st.Mode&0o7777|0o700) // if this fails, so does the first write
		}
	}
	return fd, err
}

// versionStamp identifies one version of an inode, as far as its times can be trusted.
type versionStamp [16]byte

func stampOf(salt []byte, st *unix.Stat_t) versionStamp {
	buf := append(make([]byte, 0, 128), salt...)
	for _, n := range [...]uint64{
		uint64(st.Dev), st.Ino, uint64(st.Size), uint64(st.Mode), uint64(st.Uid)<<32 | uint64(st.Gid),
		uint64(st.Mtim.Sec), uint64(st.Mtim.Nsec), uint64(st.Ctim.Sec), uint64(st.Ctim.Nsec),
	} {
		buf = binary.LittleEndian.AppendUint64(buf, n)
	}
	sum := sha256.Sum256(buf)
	return versionStamp(sum[:16])
}

type inodeID struct{ device, inode uint64 }

func inodeOf(st *unix.Stat_t) inodeID { return inodeID{uint64(st.Dev), st.Ino} }

// inodeSet is a sparse bitmap, because the inodes of one tree tend to have adjacent numbers.
type inodeSet map[inodeID]uint64

// add reports whether the inode was new to the set.
func (s inodeSet) add(st *unix.Stat_t) bool {
	group, bit := inodeID{uint64(st.Dev), st.Ino / 64}, uint64(1)<<(st.Ino%64)
	isNew := s[group]&bit == 0
	s[group] |= bit
	return isNew
}

// treeSummary is what a pass over the metadata of a tree finds.
type treeSummary struct {
	entries   int64 // without the root
	inodes    int64
	diskBytes int64
	dataBytes int64  // the sizes of regular files
	version   uint64 // changes when any entry does
}

func summarize(ctx context.Context, root int) (treeSummary, error) {
	s := summarizer{linked: inodeSet{}}
	st, err := statFile(root)
	if err != nil {
		return treeSummary{}, err
	}
	s.count("", &st)
	err = s.walk(ctx, root, nil)
	return s.treeSummary, err
}

type summarizer struct {
	treeSummary
	linked inodeSet
}

func (s *summarizer) count(name string, st *unix.Stat_t) {
	version := stampOf([]byte(name), st)
	s.version += binary.LittleEndian.Uint64(version[:])
	if hasOtherNames(st) && !s.linked.add(st) {
		return
	}
	s.inodes++
	s.diskBytes += st.Blocks * 512
	if fileType(st) == unix.S_IFREG {
		s.dataBytes += st.Size
	}
}

func hasOtherNames(st *unix.Stat_t) bool { return st.Nlink > 1 && fileType(st) != unix.S_IFDIR }

func (s *summarizer) walk(ctx context.Context, dir int, path *entryPath) error {
	if path.tooDeep() {
		return path.wrap(errTooDeep)
	}
	return forEachName(ctx, dir, func(name string) error {
		if err := s.visit(ctx, dir, path, name); err != nil && !vanished(err) {
			return path.child(name).wrap(err)
		}
		return nil
	})
}

func (s *summarizer) visit(ctx context.Context, dir int, path *entryPath, name string) error {
	st, err := statAt(dir, name)
	if err != nil {
		return err
	}
	s.entries++
	s.count(name, &st)
	if fileType(&st) != unix.S_IFDIR {
		return nil
	}
	child, err := openDirectory(dir, name)
	if err != nil {
		return err
	}
	defer unix.Close(child)
	return s.walk(ctx, child, path.child(name))
}
