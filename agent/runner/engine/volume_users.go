package engine

import (
	"slices"
	"strings"
)

// VolumeUser is a container that has a process and mounts a volume.
type VolumeUser struct {
	ID, Name string
	Paused   bool
}

// isInAny reports whether path is one of dirs, or below one.
func isInAny(path string, dirs []string) bool {
	return slices.ContainsFunc(dirs, func(dir string) bool { return strings.HasPrefix(path+"/", dir+"/") })
}
