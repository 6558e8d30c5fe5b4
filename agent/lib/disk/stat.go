package disk

import (
	"math"
	"math/bits"

	"golang.org/x/sys/unix"
)

// FileSystem is what statfs(2) reports about a file system.
type FileSystem struct {
	// Type is its magic number, such as unix.EXT4_SUPER_MAGIC.
	Type uint32
	// These are in bytes. The space that is reserved for root is part of Total, but neither Used nor Available.
	Total, Used, Available int64
	// TotalInodes is zero if inodes are allocated on demand. A network file system may report placeholders,
	// which ReadInodes leaves out.
	TotalInodes, FreeInodes uint64
}

// Stat describes the file system that holds path. An error does not name the path.
func Stat(path string) (FileSystem, error) {
	var stat unix.Statfs_t
	if err := unix.Statfs(path, &stat); err != nil {
		return FileSystem{}, err
	}
	return fileSystemOf(&stat), nil
}

// StatFD describes the file system that holds an open file.
func StatFD(fd int) (FileSystem, error) {
	var stat unix.Statfs_t
	if err := unix.Fstatfs(fd, &stat); err != nil {
		return FileSystem{}, err
	}
	return fileSystemOf(&stat), nil
}

func fileSystemOf(stat *unix.Statfs_t) FileSystem {
	bytes := func(blocks uint64) int64 {
		high, low := bits.Mul64(blocks, uint64(stat.Bsize))
		if high > 0 || low > math.MaxInt64 { // a mounted bucket reports the largest size that it can
			return math.MaxInt64
		}
		return int64(low)
	}

	return FileSystem{
		Type:        uint32(stat.Type),
		Total:       bytes(stat.Blocks),
		Used:        bytes(stat.Blocks - min(stat.Bfree, stat.Blocks)),
		Available:   bytes(stat.Bavail),
		TotalInodes: stat.Files,
		FreeInodes:  stat.Ffree,
	}
}
