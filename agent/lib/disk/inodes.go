package disk

import (
	"fmt"
	"math"

	"golang.org/x/sys/unix"
)

const (
	// lowInodes is what ext4 provides for 2 GiB, below which a disk is low on bytes.
	lowInodes = 1 << 17
	// maxReservedInodes limits the inodes that transfers leave free, which are a twentieth of all.
	maxReservedInodes = 4096
)

// Inodes counts the inodes of a file system. It is zero for one that reports no limit, such as btrfs.
type Inodes struct{ Free, Total int64 }

// ReadInodes returns the inodes of a directory's file system, or zero if they cannot be read.
func ReadInodes(dir string) Inodes {
	fs, err := Stat(dir)
	if err != nil {
		return Inodes{}
	}
	if fs.FreeInodes > fs.TotalInodes || fs.TotalInodes > math.MaxInt64 { // placeholders of a network file system
		return Inodes{}
	}
	return Inodes{Free: int64(fs.FreeInodes), Total: int64(fs.TotalInodes)}
}

// Low reports whether so few are free that an operator should act.
func (i Inodes) Low() bool { return i.Free < min(i.Total/10, lowInodes) }

// CheckInodes returns an ENOSPC error if a directory's file system has only its reserve of inodes left.
func CheckInodes(dir string) error {
	inodes := ReadInodes(dir)
	reserve := min(inodes.Total/20, maxReservedInodes)
	if inodes.Free < reserve {
		return fmt.Errorf("%w: the disk of %s has %d free inodes, and %d must stay free; delete files on that disk",
			unix.ENOSPC, dir, inodes.Free, reserve)
	}
	return nil
}
