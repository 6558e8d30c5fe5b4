package filecopy

import (
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/docker/go-units"

	"orch/agent/lib/disk"
)

const (
	// spoolReserve is the space that a spool leaves free, because other programs need the same disk.
	spoolReserve = 512 << 20
	// spoolStep is how much is written between two looks at the free space.
	spoolStep = 16 << 20
)

// Spool holds an archive in a file without a name, which disappears when it is closed or the process ends.
type Spool struct {
	file *os.File
	size int64
}

// NewSpool stores all of r in dir.
func NewSpool(dir string, r io.Reader) (*Spool, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	file, err := os.CreateTemp(dir, ".spool-")
	if err != nil {
		return nil, err
	}

	s := &Spool{file: file}
	if err := errors.Join(os.Remove(file.Name()), s.fill(dir, r)); err != nil {
		file.Close()
		return nil, err
	}
	return s, nil
}

func (s *Spool) fill(dir string, r io.Reader) error {
	for {
		n, err := io.CopyN(s.file, r, spoolStep)
		s.size += n
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}

		if err := CheckSpace(dir, spoolStep); err != nil {
			return fmt.Errorf("after %s: %w", units.BytesSize(float64(s.size)), err)
		}
	}
}

// CheckSpace refuses to write size bytes to a directory's disk if that would nearly fill it. A small file may use the
// reserve. It accepts a directory that this process cannot see.
func CheckSpace(dir string, size int64) error {
	needed := size
	if size >= spoolStep {
		needed += spoolReserve
	}

	if stat, err := disk.Stat(dir); err == nil && stat.Available < needed {
		return Errorf("the node's disk has only %s free, and the copy needs %s: free some space, or copy less at a time",
			units.BytesSize(float64(stat.Available)), units.BytesSize(float64(needed)))
	}
	return nil
}

// Reader returns the archive from its beginning.
func (s *Spool) Reader() io.Reader { return io.NewSectionReader(s.file, 0, s.size) }

// Close frees the space.
func (s *Spool) Close() error { return s.file.Close() }
