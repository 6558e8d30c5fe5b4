package volumecopy

import (
	"errors"
	"io/fs"
)

// roundSums keeps the checksums during a round. If it is nil, the round keeps none.
type roundSums struct {
	final bool
	// previous is the list of the last round, and nil if that kept none.
	previous map[pathKey]fileSum
	list     *listWriter
	groups   map[linkGroup]*groupSum
	path     []byte // a buffer
}

// groupSum is the checksum of a file with several names. Until that is known, the further names wait.
type groupSum struct {
	sum     fileSum
	waiting []*entryPath
}

// contentSum follows the CRC of a file while some of its blocks are replaced. A CRC is linear, so
// the result is the XOR of three: of the file before, of the removed blocks and of the added ones.
type contentSum struct {
	before, removed, added sparseCRC
	oldSize                int64
	// isCarried means that before comes from the last round, instead of from this round's reads.
	isCarried bool
}

// loadPrevious must be called only if the last round was complete.
func (s *roundSums) loadPrevious(stateDir int) error {
	if s == nil {
		return nil
	}
	list, err := openList(stateDir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil {
		defer list.close()
		s.previous, err = list.index(maxRecords)
	}
	if errors.Is(err, errDamagedList) {
		s.previous = map[pathKey]fileSum{} // every file is compared
		return nil
	}
	return err
}

func (s *roundSums) pathOf(path *entryPath) []byte {
	s.path = path.appendTo(s.path[:0])
	return s.path
}

// keep lists an unchanged file as before. If it cannot, the file has to be compared.
func (s *roundSums) keep(file *targetFile) (kept bool, err error) {
	if s == nil {
		return true, nil
	}

	path := s.pathOf(file.path)
	sum := fileSum{size: file.size}
	if s.previous != nil {
		if sum, kept = s.previous[keyOf(path)]; !kept {
			return false, nil
		}
	}
	if sum.state == sumFresh {
		sum.state = sumKnown
	}

	if file.group != (linkGroup{}) {
		// A check relies on it that a name whose sum stays unknown keeps its content. A new link would not.
		if sum.state == sumUnknown {
			return false, nil
		}
		s.groups[file.group] = &groupSum{sum: sum}
	}

	return true, s.list.add(path, sum)
}

// begin prepares for the content of a file, which had oldSize bytes.
func (s *roundSums) begin(file *targetFile, oldSize int64) {
	if s == nil {
		return
	}
	file.sum = &contentSum{oldSize: oldSize}
	if file.group != (linkGroup{}) {
		s.groups[file.group] = &groupSum{}
	}
	if !s.final || file.isNew || file.size < oldSize {
		return
	}
	// The containers are paused, so only the changed blocks are added to a sum of a moment ago. An
	// older one would not do: a block that was damaged since would make the result wrong.
	if last := s.previous[keyOf(s.pathOf(file.path))]; last.state == sumFresh && last.size == oldSize {
		file.sum.before = sparseCRC{last.crc, last.size}
		file.sum.isCarried = true
	}
}

// removeFromSum must be called before a block of the file is overwritten.
func (file *targetFile) removeFromSum(offset int64, length int) error {
	if file.sum == nil || offset >= file.sum.oldSize {
		return nil
	}
	buf := blockBuffers.Get().(*[blockSize]byte)
	defer blockBuffers.Put(buf)
	if err := readPadded(file.fd, buf[:length], offset); err != nil {
		return err
	}
	file.sum.removed.add(buf[:length], offset)
	return nil
}

// finish lists a file that has all its content.
func (s *roundSums) finish(file *targetFile) error {
	if s == nil {
		return nil
	}

	sum := file.sum.added.sum(file.size)
	if !file.isNew {
		sum.crc ^= file.sum.before.upTo(file.size) ^ file.sum.removed.upTo(file.size)
	}
	if !s.final {
		sum.state = sumFresh
	}

	if group := s.groups[file.group]; group != nil {
		for _, path := range group.waiting {
			if err := s.list.add(s.pathOf(path), sum); err != nil {
				return err
			}
		}
		*group = groupSum{sum: sum}
	}

	return s.list.add(s.pathOf(file.path), sum)
}

// addLink lists a further name of a file.
func (s *roundSums) addLink(file *targetFile) error {
	if s == nil {
		return nil
	}
	group := s.groups[file.group]
	if group == nil {
		return protocolError("a hard link to what is not a regular file")
	}
	if group.sum.state == sumUnknown {
		group.waiting = append(group.waiting, file.path)
		return nil
	}
	return s.list.add(s.pathOf(file.path), group.sum)
}

// commit may be called once the copy is on the disk. Only the list of a final round is ever checked.
func (s *roundSums) commit() error {
	switch {
	case s == nil:
		return nil
	case s.final:
		return s.list.commit()
	}
	return s.list.commitUnsynced()
}
