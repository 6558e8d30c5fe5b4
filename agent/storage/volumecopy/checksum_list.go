package volumecopy

import (
	"bufio"
	"encoding/binary"
	"errors"
	"hash/maphash"
	"io"
	"math"
	"os"

	"golang.org/x/sys/unix"
)

// A checksum list has an entry for each name of a regular file, and ends with the CRC-32C of the
// entries. An entry has, in little-endian order: how many bytes its path shares with the one before
// (4), the length of the rest (4), the file's size (8), its CRC (4), its sumState (1), and that rest.
const (
	// listName is in the links directory because a round of any release deletes that first. So a
	// release that knows no checksums cannot leave a list that describes older files.
	listName    = linksName + "/checksums"
	newListName = "checksums.new"

	entryHeaderBytes = 21
	listTrailerBytes = 4
	maxListedPath    = (maxDepth + 1) * (unix.NAME_MAX + 1)
)

var errDamagedList = errors.New("the list of checksums is damaged")

// listWriter writes a new list in a state directory, which the caller has locked.
type listWriter struct {
	stateDir int
	file     *os.File
	space    *spaceGuard
	written  sparseCRC
	buffer   []byte
	lastPath []byte
}

func createList(stateDir int, space *spaceGuard) (*listWriter, error) {
	if err := unix.Mkdirat(stateDir, linksName, 0o700); err != nil && err != unix.EEXIST {
		return nil, os.NewSyscallError("mkdir", err)
	}
	fd, err := openAt(stateDir, newListName, unix.O_WRONLY|unix.O_CREAT|unix.O_TRUNC)
	if err != nil {
		return nil, err
	}
	return &listWriter{stateDir: stateDir, file: os.NewFile(uintptr(fd), newListName), space: space}, nil
}

func (w *listWriter) add(path []byte, sum fileSum) error {
	shared := 0
	for shared < min(len(path), len(w.lastPath)) && path[shared] == w.lastPath[shared] {
		shared++
	}
	rest := path[shared:]
	w.lastPath = append(w.lastPath[:shared], rest...)
	w.buffer = binary.LittleEndian.AppendUint32(w.buffer, uint32(shared))
	w.buffer = binary.LittleEndian.AppendUint32(w.buffer, uint32(len(rest)))
	w.buffer = binary.LittleEndian.AppendUint64(w.buffer, uint64(sum.size))
	w.buffer = binary.LittleEndian.AppendUint32(w.buffer, sum.crc)
	w.buffer = append(w.buffer, byte(sum.state))
	w.buffer = append(w.buffer, rest...)
	if len(w.buffer) < blockSize {
		return nil
	}
	return w.flush()
}

func (w *listWriter) flush() error {
	if err := w.space.reserve(int64(len(w.buffer)), 0); err != nil {
		return err
	}
	_, err := io.MultiWriter(w.file, &w.written).Write(w.buffer)
	w.buffer = w.buffer[:0]
	return err
}

func (w *listWriter) writeTrailer() error {
	if err := w.flush(); err != nil {
		return err
	}
	w.buffer = binary.LittleEndian.AppendUint32(w.buffer, w.written.crc)
	return w.flush()
}

func (w *listWriter) rename() error {
	return os.NewSyscallError("rename", unix.Renameat(w.stateDir, newListName, w.stateDir, listName))
}

// commitUnsynced puts the list in place. A power cut may damage it.
func (w *listWriter) commitUnsynced() error {
	if err := w.writeTrailer(); err != nil {
		return err
	}
	return w.rename()
}

// commit puts the list in place and on the disk.
func (w *listWriter) commit() error {
	if err := errors.Join(w.writeTrailer(), w.file.Sync()); err != nil {
		return err
	}
	if err := w.rename(); err != nil {
		return err
	}
	links, err := openDirectory(w.stateDir, linksName)
	if err != nil {
		return err
	}
	defer unix.Close(links)
	return os.NewSyscallError("fsync", errors.Join(unix.Fsync(links), unix.Fsync(w.stateDir)))
}

func (w *listWriter) close() { w.file.Close() }

// checksumList is an open list. It stays as it is when a round replaces it.
type checksumList struct {
	file *os.File
	size int64 // of the entries
}

// openList returns fs.ErrNotExist if there is no list, and errDamagedList if it cannot be trusted.
func openList(stateDir int) (*checksumList, error) {
	fd, err := openAt(stateDir, listName, unix.O_RDONLY)
	if err == nil {
		list := &checksumList{file: os.NewFile(uintptr(fd), listName)}
		if err = list.checkTrailer(); err == nil {
			return list, nil
		}
		list.close()
	}
	if isDiskError(err) {
		return nil, errDamagedList
	}
	return nil, err
}

func (l *checksumList) checkTrailer() error {
	info, err := l.file.Stat()
	if err != nil {
		return err
	}

	l.size = info.Size() - listTrailerBytes
	if l.size < 0 {
		return errDamagedList
	}

	var entries sparseCRC
	if _, err := io.CopyN(&entries, l.file, l.size); err != nil {
		return err
	}

	var trailer uint32
	if err := binary.Read(l.file, binary.LittleEndian, &trailer); err != nil {
		return err
	}
	if trailer != entries.crc {
		return errDamagedList
	}

	return nil
}

func (l *checksumList) close() { l.file.Close() }

// forEach visits the entries. A path is valid only during the call.
func (l *checksumList) forEach(visit func(path []byte, sum fileSum) error) error {
	return parseEntries(bufio.NewReaderSize(io.NewSectionReader(l.file, 0, l.size), blockSize), visit)
}

func parseEntries(r io.Reader, visit func(path []byte, sum fileSum) error) error {
	var header [entryHeaderBytes]byte
	var path []byte
	for {
		if _, err := io.ReadFull(r, header[:]); err == io.EOF {
			return nil
		} else if err != nil {
			return errDamagedList
		}

		shared := int64(binary.LittleEndian.Uint32(header[0:]))
		rest := int64(binary.LittleEndian.Uint32(header[4:]))
		size := binary.LittleEndian.Uint64(header[8:])
		sum := fileSum{int64(size), binary.LittleEndian.Uint32(header[16:]), sumState(header[20])}
		validPath := shared <= int64(len(path)) && shared+rest > 0 && shared+rest <= maxListedPath
		if !validPath || size > math.MaxInt64 || sum.state > sumFresh {
			return errDamagedList
		}

		path = append(path[:shared], make([]byte, rest)...)
		if _, err := io.ReadFull(r, path[shared:]); err != nil {
			return errDamagedList
		}
		if err := visit(path, sum); err != nil {
			return err
		}
	}
}

// pathKey stands for a path in memory. The seeds are random, so a container cannot make two collide.
type pathKey [2]uint64

var pathSeeds = [2]maphash.Seed{maphash.MakeSeed(), maphash.MakeSeed()}

func keyOf(path []byte) pathKey {
	return pathKey{maphash.Bytes(pathSeeds[0], path), maphash.Bytes(pathSeeds[1], path)}
}

// index returns up to limit entries. It leaves out a path that is listed twice, as one may be whose
// directory changed during a round.
func (l *checksumList) index(limit int) (map[pathKey]fileSum, error) {
	const usualEntryBytes = 32
	sums := make(map[pathKey]fileSum, min(l.size/usualEntryBytes, maxRecords))
	var repeated []pathKey
	err := l.forEach(func(path []byte, sum fileSum) error {
		key := keyOf(path)
		if _, listed := sums[key]; listed {
			repeated = append(repeated, key)
		} else if len(sums) < limit {
			sums[key] = sum
		}
		return nil
	})
	for _, key := range repeated {
		delete(sums, key)
	}
	return sums, err
}

// appendTo appends the path as a list has it, such as "a/b".
func (p *entryPath) appendTo(buf []byte) []byte {
	if p.parent != nil {
		buf = append(p.parent.appendTo(buf), '/')
	}
	return append(buf, p.name...)
}
