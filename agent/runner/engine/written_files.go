package engine

import (
	"io/fs"
	"time"
)

// FileLocations says where the host has the files that a container writes, and when it has run.
type FileLocations struct {
	// Finished is the end of the previous run if it is before Started.
	Created, Started, Finished time.Time
	// Layer is the directory that has only the changes to the image's files, or "" if it is unknown.
	Layer string
	// Binds has the sources of the bind mounts, by their targets.
	Binds map[string]string
}

// PathInfo describes a path in a container.
type PathInfo struct {
	Mode     fs.FileMode
	Size     int64
	Modified time.Time
}
