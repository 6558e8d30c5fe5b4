package volumecopy

import (
	"context"
	"os"
	"path"
	"runtime"

	"golang.org/x/sys/unix"
)

const (
	checkReadBytes = 1 << 20
	// yieldBytes is how much a check reads between two calls of CheckOptions.Yield.
	yieldBytes = 4 << 20
)

// diskReader computes the checksums of a copy's files. It bypasses the page cache, which would hide
// what the disk has, and would lose what services need.
type diskReader struct {
	ctx       context.Context
	root      int
	buffer    []byte // aligned, for O_DIRECT
	yield     func() // may be nil
	unyielded int
	linked    map[inodeID]fileSum // a file with several names is read once
}

func newDiskReader(ctx context.Context, root *os.File, yield func()) (*diskReader, error) {
	buffer, err := unix.Mmap(-1, 0, checkReadBytes, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE)
	if err != nil {
		return nil, os.NewSyscallError("mmap", err)
	}
	return &diskReader{ctx: ctx, root: int(root.Fd()), buffer: buffer, yield: yield, linked: map[inodeID]fileSum{}}, nil
}

func (r *diskReader) close() { _ = unix.Munmap(r.buffer) } // it fails only for a wrong address

// compare reads a file, and reports whether it is as listed. An error says nothing about the file.
func (r *diskReader) compare(path []byte, listed fileSum) (read fileSum, whole bool, err error) {
	read, err = r.sumFile(string(path))
	if vanished(err) || isDiskError(err) {
		return read, false, nil
	}
	if err != nil {
		return read, false, &pathError{string(path), err}
	}
	return read, listed.accepts(read), nil
}

func (r *diskReader) sumFile(name string) (fileSum, error) {
	if err := r.pace(pageSize); err != nil {
		return fileSum{}, err
	}

	parent, err := openParent(r.root, name)
	if err != nil {
		return fileSum{}, err
	}
	defer unix.Close(parent)

	fd, err := openAt(parent, path.Base(name), unix.O_PATH)
	if err != nil {
		return fileSum{}, err
	}
	defer unix.Close(fd)

	st, err := statFile(fd)
	if err != nil {
		return fileSum{}, err
	}
	if fileType(&st) != unix.S_IFREG {
		return fileSum{}, unix.ENOENT
	}
	if sum, known := r.linked[inodeOf(&st)]; known {
		return sum, nil
	}

	sum, err := r.sumContent(fd, st.Size)
	if err == nil && hasOtherNames(&st) {
		r.linked[inodeOf(&st)] = sum
	}

	return sum, err
}

func (r *diskReader) sumContent(pathFD int, size int64) (fileSum, error) {
	fd, err := reopenForReading(pathFD)
	if err != nil {
		return fileSum{}, err
	}
	defer unix.Close(fd)

	var crc sparseCRC
	for crc.end < size {
		start, end, err := nextExtent(fd, crc.end, size)
		if err != nil || start == end {
			return crc.sum(size), err
		}

		for offset := max(crc.end, start-start%blockSize); offset < end; offset = crc.end {
			data := r.buffer[:min(checkReadBytes, size-offset)]
			if err := readDirect(fd, data, offset); err != nil {
				return fileSum{}, err
			}
			crc.add(data, offset)
			if err := r.pace(len(data)); err != nil {
				return fileSum{}, err
			}
		}
	}

	return crc.sum(size), nil
}

// readDirect is like readPadded. The capacity of data must be whole pages.
func readDirect(fd int, data []byte, offset int64) error {
	flags, err := unix.FcntlInt(uintptr(fd), unix.F_GETFL, 0)
	if err != nil {
		return os.NewSyscallError("fcntl", err)
	}
	_, _ = unix.FcntlInt(uintptr(fd), unix.F_SETFL, flags|unix.O_DIRECT) // not every file system has it
	pages := (len(data) + pageSize - 1) / pageSize
	n, err := unix.Pread(fd, data[:pages*pageSize], offset)
	if n >= len(data) || isDiskError(err) {
		return os.NewSyscallError("read", err)
	}
	if _, err := unix.FcntlInt(uintptr(fd), unix.F_SETFL, flags&^unix.O_DIRECT); err != nil {
		return os.NewSyscallError("fcntl", err)
	}
	return readPadded(fd, data, offset)
}

func (r *diskReader) pace(bytes int) error {
	r.unyielded += bytes
	if r.unyielded >= yieldBytes && r.yield != nil {
		r.unyielded = 0
		r.yield()
	}
	return context.Cause(r.ctx)
}

// lowerIOPriority gives this goroutine the lowest priority that cannot starve, if the kernel allows it.
func lowerIOPriority() (restore func()) {
	const whoProcess = 1 // with ID 0, the calling thread
	const classShift = 13
	const lowestBestEffort = 2<<classShift | 7
	runtime.LockOSThread()
	before, _, errno := unix.Syscall(unix.SYS_IOPRIO_GET, whoProcess, 0, 0)
	if errno != 0 {
		return runtime.UnlockOSThread
	}
	if before>>classShift == 0 {
		before = 0 // some kernels report a level without a class, and refuse to set one
	}
	unix.Syscall(unix.SYS_IOPRIO_SET, whoProcess, 0, lowestBestEffort)
	return func() {
		unix.Syscall(unix.SYS_IOPRIO_SET, whoProcess, 0, before)
		runtime.UnlockOSThread()
	}
}
