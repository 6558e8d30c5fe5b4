package volumecopy

import (
	"archive/tar"
	"bufio"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"orch/agent/lib/disk"
)

// maxTrailerBytes limits what may follow the end marker. tar pads an archive to whole records.
const maxTrailerBytes = 16 << 20

var (
	errTruncated    = errors.New("the archive is truncated; check that the command that wrote it succeeded")
	errEmptyArchive = errors.New("the archive is empty; check that the command that wrote it succeeded")
)

type importer struct {
	ctx   context.Context
	space *spaceGuard
	open  []importDir // from the root to the directory of the previous entry
	stats Stats
}

// importDir is an open directory. Its metadata is applied when it is left, since each new entry
// changes its time, and it may be entered again.
type importDir struct {
	fd   int
	name string
	meta metadata
}

func importTar(ctx context.Context, r io.Reader, root *os.File, minFree int64) (Stats, error) {
	fd := int(root.Fd())
	err := forEachName(ctx, fd, func(name string) error {
		return fmt.Errorf("the directory already contains %q; import into an empty one", name)
	})
	if err != nil {
		return Stats{}, err
	}

	im := &importer{ctx: ctx, space: &spaceGuard{dir: fd, minFree: minFree}}
	if err = im.run(r, fd); err == nil {
		return im.stats, nil
	}

	for _, dir := range im.open {
		unix.Close(dir.fd)
	}
	if errors.Is(err, io.ErrUnexpectedEOF) {
		err = errTruncated
	}

	return im.stats, errors.Join(markNoSpace(err), removeContents(context.WithoutCancel(ctx), fd))
}

func (im *importer) run(r io.Reader, root int) error {
	if _, _, err := im.space.check(0, 0); err != nil {
		return err
	}

	input, err := decompress(readerFunc(func(p []byte) (int, error) {
		n, err := r.Read(p)
		im.stats.SentBytes += int64(n)
		return n, err
	}))
	if err != nil {
		return err
	}

	if err := im.enter(root, ".", newDirectory); err != nil {
		return err
	}
	if err := im.extractAll(input); err != nil {
		return err
	}
	if err := checkTrailer(input); err != nil {
		return err
	}
	if err := im.leaveUntil(0); err != nil {
		return err
	}

	return disk.SyncFileSystemFD(root)
}

func decompress(r io.Reader) (io.Reader, error) {
	buffered := bufio.NewReaderSize(r, blockSize)
	magic, err := buffered.Peek(3)
	switch {
	case len(magic) == 0 && err == io.EOF:
		return nil, errEmptyArchive
	case err == io.EOF:
		return nil, errTruncated
	case err != nil:
		return nil, err
	case string(magic) == "\x1f\x8b\x08":
		return gzip.NewReader(buffered)
	}
	return buffered, nil
}

// checkTrailer reads to the end, where gzip has its checksum and a failed sender its error.
func checkTrailer(input io.Reader) error {
	rest, buf := io.LimitReader(input, maxTrailerBytes), make([]byte, pageSize)
	for {
		n, err := rest.Read(buf)
		switch {
		case !slices.Equal(buf[:n], zeroBlock[:n]):
			return errors.New("data follow the end of the archive; import one archive at a time")
		case err == io.EOF:
			return nil
		case err != nil:
			return err
		}
	}
}

func (im *importer) extractAll(input io.Reader) error {
	// archive/tar accepts an archive that ends between entries, without the end marker.
	archive := tar.NewReader(readerFunc(func(p []byte) (int, error) {
		n, err := input.Read(p)
		if err == io.EOF && n == len(p) {
			err = nil
		} else if err == io.EOF {
			err = io.ErrUnexpectedEOF
		}
		return n, err
	}))

	for empty := true; im.ctx.Err() == nil; {
		header, err := archive.Next()
		switch {
		case err == io.EOF && empty:
			return errEmptyArchive
		case err == io.EOF:
			return nil
		case errors.Is(err, tar.ErrHeader):
			return fmt.Errorf("%w; expected a tar archive, plain or compressed with gzip", err)
		case err != nil:
			return fmt.Errorf("read the archive: %w", err)
		case header.Typeflag == tar.TypeXGlobalHeader || header.Typeflag == 'V': // comments and labels
			continue
		}

		empty = false
		if err := im.extract(header, archive); err != nil {
			return &pathError{header.Name, err}
		}
	}

	return context.Cause(im.ctx)
}

// splitPath returns the names of a path in the archive. As in GNU tar, a leading slash is ignored.
func splitPath(path string) ([]string, error) {
	names := slices.DeleteFunc(strings.Split(path, "/"), func(name string) bool { return name == "" || name == "." })
	if slices.Contains(names, "..") {
		return nil, errors.New(`the path contains ".."; create the archive from inside the directory`)
	}
	if len(names) > maxDepth+1 {
		return nil, errTooDeep
	}
	return names, nil
}

func (im *importer) extract(header *tar.Header, content io.Reader) error {
	names, err := splitPath(header.Name)
	if err != nil {
		return err
	}

	meta, err := metadataOfHeader(header)
	if err != nil {
		return err
	}

	for name, value := range meta.xattrs {
		if err := im.space.reserve(int64(len(name)+len(value)), 0); err != nil {
			return err
		}
	}

	im.stats.Files += int64(min(len(names), 1))
	switch {
	case header.Typeflag == tar.TypeChar || header.Typeflag == tar.TypeBlock:
		return nil
	case header.Typeflag == tar.TypeDir:
		dir, err := im.changeDirectory(names)
		if err == nil {
			dir.meta = meta
		}
		return err
	case len(names) == 0:
		return errors.New("the root of the archive is not a directory")
	}

	dir, err := im.changeDirectory(names[:len(names)-1])
	if err != nil {
		return err
	}
	if err := im.space.reserveEntry(); err != nil {
		return err
	}

	name := names[len(names)-1]
	if header.Typeflag == tar.TypeLink {
		return im.extractLink(dir.fd, name, header.Linkname)
	}
	if err := removeAll(im.ctx, dir.fd, name); err != nil { // a later entry replaces an earlier one
		return err
	}

	switch header.Typeflag {
	case tar.TypeReg, tar.TypeCont, tar.TypeGNUSparse:
		return im.extractFile(dir.fd, name, header, &meta, content)
	case tar.TypeSymlink, tar.TypeFifo:
		return extractSpecial(dir.fd, name, header, &meta)
	}

	return fmt.Errorf("entries of type %q are not supported; create a plain archive", header.Typeflag)
}

func metadataOfHeader(header *tar.Header) (metadata, error) {
	if min(header.Uid, header.Gid) < 0 || int64(max(header.Uid, header.Gid)) >= math.MaxUint32 {
		return metadata{}, fmt.Errorf("the owner %d:%d is out of range", header.Uid, header.Gid)
	}
	m := metadata{
		mode: uint32(header.Mode & 0o7777), uid: uint32(header.Uid), gid: uint32(header.Gid),
		mtime: timespecOf(header.ModTime), xattrs: map[string]string{},
	}
	for key, value := range header.PAXRecords {
		if name, ok := strings.CutPrefix(key, tarXattrPrefix); ok && !belongsToHost(name) {
			m.xattrs[xattrUnescaper.Replace(name)] = value
		}
	}
	return m, addTextACLs(header, m.xattrs)
}

func timespecOf(t time.Time) unix.Timespec {
	return unix.Timespec{Sec: t.Unix(), Nsec: int64(t.Nanosecond())}
}

// changeDirectory opens the directory with this path, and creates what is missing of it.
func (im *importer) changeDirectory(names []string) (*importDir, error) {
	if len(names) > maxDepth {
		return nil, errTooDeep
	}

	shared := 0
	for shared < len(names) && shared+1 < len(im.open) && im.open[shared+1].name == names[shared] {
		shared++
	}
	if err := im.leaveUntil(shared + 1); err != nil {
		return nil, err
	}

	for _, name := range names[shared:] {
		if err := im.space.reserveEntry(); err != nil {
			return nil, err
		}

		parent := im.open[len(im.open)-1].fd
		err := unix.Mkdirat(parent, name, 0o700)
		if err != nil && err != unix.EEXIST {
			return nil, os.NewSyscallError("mkdir", err)
		}

		origin := newDirectory
		if err == unix.EEXIST {
			origin = existingDirectory
		}
		if err := im.enter(parent, name, origin); err != nil {
			return nil, err
		}
	}

	return &im.open[len(im.open)-1], nil
}

// dirOrigin tells a new directory from one whose mode is to be kept.
type dirOrigin int

const (
	newDirectory dirOrigin = iota
	existingDirectory
)

func (im *importer) enter(parent int, name string, origin dirOrigin) error {
	st, err := statAt(parent, name)
	if err != nil {
		return err
	}
	if fileType(&st) != unix.S_IFDIR {
		return fmt.Errorf("%q is not a directory, and links in a path are not followed", name)
	}
	fd, err := openWritableDirectory(parent, name)
	if err != nil {
		return err
	}
	meta, err := readMetadata(fd, &st)
	if origin == newDirectory {
		meta.mode = 0o755 // unless the archive has an entry for the directory
	}
	im.open = append(im.open, importDir{fd, name, meta})
	return err
}

// leaveUntil closes directories until depth of them are open.
func (im *importer) leaveUntil(depth int) error {
	for len(im.open) > depth {
		dir := im.open[len(im.open)-1]
		im.open = im.open[:len(im.open)-1]
		_, err := dir.meta.apply(dir.fd)
		unix.Close(dir.fd)
		if err != nil {
			return fmt.Errorf("directory %q: %w", dir.name, err)
		}
	}
	return nil
}

func (im *importer) extractFile(dir int, name string, header *tar.Header, meta *metadata, content io.Reader) error {
	// archive/tar returns holes as zeros and does not say where they were.
	sparse := header.Typeflag == tar.TypeGNUSparse || header.PAXRecords["GNU.sparse.major"] != "" ||
		header.PAXRecords["GNU.sparse.size"] != ""
	if !sparse {
		if _, _, err := im.space.check(header.Size, 0); err != nil {
			return err
		}
	}

	fd, err := openAt(dir, name, unix.O_WRONLY|unix.O_CREAT|unix.O_EXCL)
	if err != nil {
		return err
	}
	defer unix.Close(fd)

	if err := unix.Ftruncate(fd, header.Size); err != nil {
		return os.NewSyscallError("truncate", err)
	}

	buf := blockBuffers.Get().(*[blockSize]byte)
	defer blockBuffers.Put(buf)

	file := fileWriter{fd: fd, space: im.space, sparse: sparse, isNew: true}
	for index := range blockCount(header.Size) {
		if im.ctx.Err() != nil {
			return context.Cause(im.ctx)
		}

		data := buf[:blockLength(header.Size, index)]
		if _, err := io.ReadFull(content, data); err != nil {
			return err
		}
		if err := file.write(data, index*blockSize); err != nil {
			return err
		}
		im.stats.Bytes += int64(len(data))
	}

	file.finish()
	_, err = meta.apply(fd)
	return err
}

func extractSpecial(dir int, name string, header *tar.Header, meta *metadata) error {
	target := header.Linkname
	if header.Typeflag == tar.TypeFifo {
		target = ""
	} else if target == "" {
		return errors.New("the symbolic link has no target")
	}
	if err := createSpecial(dir, name, target); err != nil {
		return err
	}
	fd, err := openAt(dir, name, unix.O_PATH)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	_, err = meta.apply(fd)
	return err
}

func (im *importer) extractLink(dir int, name, target string) error {
	names, err := splitPath(target)
	if err != nil || len(names) == 0 {
		return fmt.Errorf("the hard link's target %q is not a file of the archive", target)
	}

	targetDir, err := openDirectory(im.open[0].fd, ".")
	for i := 0; err == nil && i < len(names)-1; i++ {
		parent := targetDir
		targetDir, err = openDirectory(parent, names[i])
		unix.Close(parent)
	}
	if err != nil {
		return fmt.Errorf("hard link to %q: %w", target, err)
	}
	defer unix.Close(targetDir)

	targetName := names[len(names)-1]
	wanted, err := statAt(targetDir, targetName)
	if err != nil {
		return fmt.Errorf("hard link to %q: %w", target, err)
	}
	if present, err := statAt(dir, name); err == nil && inodeOf(&present) == inodeOf(&wanted) {
		return nil // tar was given the file twice
	}
	if err := removeAll(im.ctx, dir, name); err != nil {
		return err
	}

	return os.NewSyscallError("link", unix.Linkat(targetDir, targetName, dir, name, 0))
}
