package volumecopy

import (
	"archive/tar"
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"strconv"

	"golang.org/x/sys/unix"
)

// maxTarExtents limits the map of a sparse file, since archive/tar reads at most 1 MiB of it.
// Holes after that many extents are written as zeros.
const maxTarExtents = 20_000

type exporter struct {
	ctx    context.Context
	out    *tarWriter
	linked map[inodeID]firstName
	stats  Stats
	check  *exportCheck
}

// firstName is the name under which a file with several names was written.
type firstName struct {
	path      *entryPath
	remaining uint64
}

type extent struct{ start, end int64 }

func exportTar(ctx context.Context, w io.Writer, root *os.File, check *exportCheck) (Stats, error) {
	e := &exporter{ctx: ctx, out: &tarWriter{w: bufio.NewWriterSize(w, blockSize)}, linked: map[inodeID]firstName{}}
	e.check = check
	err := e.writeEntry(int(root.Fd()), ".", nil)
	if err == nil {
		err = e.out.finish()
	}
	e.stats.SentBytes = e.out.written
	return e.stats, err
}

func (e *exporter) writeEntry(dir int, name string, path *entryPath) error {
	fd, err := openAt(dir, name, unix.O_PATH)
	if vanished(err) && path != nil {
		return nil
	}
	if err != nil {
		return err
	}
	defer unix.Close(fd)

	st, err := statFile(fd)
	if err != nil {
		return err
	}

	header := tarHeader{name: path.String()}
	switch fileType(&st) {
	case unix.S_IFDIR:
		header.kind, header.name = tar.TypeDir, header.name+"/"
	case unix.S_IFREG:
		header.kind = tar.TypeReg
	case unix.S_IFIFO:
		header.kind = tar.TypeFifo
	case unix.S_IFLNK:
		header.kind = tar.TypeSymlink
		if header.target, err = readLink(fd); err != nil {
			return err
		}
	default:
		return nil
	}

	if header.metadata, err = readMetadata(fd, &st); err != nil {
		return err
	}

	if path != nil {
		e.stats.Files++
	}

	if first := e.earlierName(&st, path); first != nil {
		header.kind = tar.TypeLink
		header.target = first.String()
		header.xattrs = nil
		if e.check != nil {
			e.check.take(path) // the content was checked under its first name
		}
	}

	switch header.kind {
	case tar.TypeReg:
		err := e.writeFile(fd, &st, path, header)
		if err != nil {
			delete(e.linked, inodeOf(&st)) // the export may go on without this name
		}
		return err
	case tar.TypeDir:
		return e.writeDirectory(fd, path, header)
	}

	return e.out.writeHeader(header)
}

// earlierName returns the name under which the inode is already in the archive, or nil.
func (e *exporter) earlierName(st *unix.Stat_t, path *entryPath) *entryPath {
	if !hasOtherNames(st) {
		return nil
	}
	first, seen := e.linked[inodeOf(st)]
	switch {
	case !seen:
		e.linked[inodeOf(st)] = firstName{path, uint64(st.Nlink) - 1}
	case first.remaining == 1:
		delete(e.linked, inodeOf(st))
	default:
		e.linked[inodeOf(st)] = firstName{first.path, first.remaining - 1}
	}
	return first.path
}

func (e *exporter) writeDirectory(fd int, path *entryPath, header tarHeader) error {
	if path.tooDeep() {
		return errTooDeep
	}
	if err := e.out.writeHeader(header); err != nil {
		return err
	}

	dir, err := openDirectory(fd, ".")
	if vanished(err) {
		return nil
	}
	if err != nil {
		return err
	}
	defer unix.Close(dir)

	return forEachName(e.ctx, dir, func(name string) error {
		child := path.child(name)
		return child.wrap(e.check.skipUnreadable(child, e.writeEntry(dir, name, child)))
	})
}

func (e *exporter) writeFile(pathFD int, st *unix.Stat_t, path *entryPath, header tarHeader) error {
	fd, err := reopenForReading(pathFD)
	if err != nil {
		return err
	}
	defer unix.Close(fd)

	extents, sparseMap := []extent{{0, st.Size}}, []byte(nil)
	if isSparse(st) {
		if extents, err = listExtents(fd, st.Size, maxTarExtents); err != nil {
			return err
		}
		header.sparseSize, sparseMap = st.Size, formatSparseMap(extents)
	}

	header.size = int64(len(sparseMap))
	for _, x := range extents {
		header.size += x.end - x.start
	}

	if err := e.out.writeHeader(header); err != nil {
		return err
	}
	if err := e.out.write(sparseMap); err != nil {
		return err
	}

	for _, x := range extents {
		if err := e.writeExtent(fd, x); err != nil {
			return err
		}
	}

	e.check.finishFile(path, st.Size)
	e.stats.Bytes += st.Size
	return e.out.pad()
}

func (e *exporter) writeExtent(fd int, x extent) error {
	buf := blockBuffers.Get().(*[blockSize]byte)
	defer blockBuffers.Put(buf)
	for x.start < x.end {
		if e.ctx.Err() != nil {
			return context.Cause(e.ctx)
		}
		data := buf[:min(blockSize, x.end-x.start)]
		if err := e.check.read(fd, data, x.start); err != nil {
			return err
		}
		if err := e.out.write(data); err != nil {
			return err
		}
		x.start += int64(len(data))
	}
	return nil
}

// listExtents ends the list at the file's size, with an empty extent if need be, as GNU tar does.
func listExtents(fd int, size int64, limit int) (extents []extent, err error) {
	for x := (extent{}); x.end < size; extents = append(extents, x) {
		if x.start, x.end, err = nextExtent(fd, x.end, size); err != nil {
			return nil, err
		}
		if len(extents) == limit-1 {
			x.end = size
		}
	}
	return extents, nil
}

// formatSparseMap returns what precedes the data of a file in GNU tar's sparse format 1.0.
func formatSparseMap(extents []extent) []byte {
	text := []byte(strconv.Itoa(len(extents)) + "\n")
	for _, x := range extents {
		text = fmt.Appendf(text, "%d\n%d\n", x.start, x.end-x.start)
	}
	return append(text, zeroBlock[:-len(text)&(tarBlockSize-1)]...)
}
