package volumecopy

import (
	"errors"
	"fmt"
	"os"

	"github.com/docker/go-units"
	"golang.org/x/sys/unix"

	"orch/agent/lib/disk"
)

const (
	// Others write to the file system too, so it is measured again after this much was used.
	measureEveryBytes  = 4 << 20
	measureEveryInodes = 128
	// spaceMargin covers what the file system needs for its own records.
	spaceMargin = 128 << 10
	// maxSpareInodes is how many inodes stay free; on a small file system it is a twentieth of all.
	maxSpareInodes = 4096
)

// spaceGuard keeps a copy from filling the file system.
type spaceGuard struct {
	dir           int
	minFree       int64
	bytes, inodes int64 // what may be used without measuring again
}

// reserve must be called before bytes or inodes are used.
func (g *spaceGuard) reserve(bytes, inodes int64) error {
	bytes = (bytes + pageSize - 1) / pageSize * pageSize
	if bytes <= g.bytes && inodes <= g.inodes {
		g.bytes, g.inodes = g.bytes-bytes, g.inodes-inodes
		return nil
	}
	spareBytes, spareInodes, err := g.check(bytes, inodes)
	g.bytes, g.inodes = min(spareBytes/2, measureEveryBytes), min(spareInodes/2, measureEveryInodes)
	return err
}

// reserveEntry reserves an inode, a block for it and a block for the growth of its directory.
func (g *spaceGuard) reserveEntry() error { return g.reserve(2*pageSize, 1) }

// check returns what could still be used after these bytes and inodes.
func (g *spaceGuard) check(bytes, inodes int64) (spareBytes, spareInodes int64, err error) {
	fs, err := disk.StatFD(g.dir)
	if err != nil {
		return 0, 0, os.NewSyscallError("statfs", err)
	}

	free := fs.Available
	usable := free - min(max(g.minFree, 0), free) - spaceMargin
	if bytes > usable {
		return 0, 0, fmt.Errorf("%w: %s more are needed, %s are free and %s must stay free; free some space on that disk",
			ErrNoSpace, units.BytesSize(float64(bytes)), units.BytesSize(float64(free)), units.BytesSize(float64(g.minFree)))
	}
	if fs.TotalInodes == 0 { // inodes are allocated on demand, as on btrfs
		return usable - bytes, 2 * measureEveryInodes, nil
	}

	kept := int64(min(fs.TotalInodes/20+1, maxSpareInodes))
	freeInodes := int64(min(fs.FreeInodes, 1<<62))
	if inodes > 0 && inodes > freeInodes-kept {
		return 0, 0, fmt.Errorf("%w: %d more inodes are needed, %d are free and %d must stay free; delete files on that disk",
			ErrNoSpace, inodes, freeInodes, kept)
	}

	return usable - bytes, max(freeInodes-kept-inodes, 0), nil
}

// markNoSpace makes the file system's own refusal an ErrNoSpace.
func markNoSpace(err error) error {
	if !errors.Is(err, ErrNoSpace) && (errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT)) {
		return fmt.Errorf("%w: %w", ErrNoSpace, err)
	}
	return err
}
