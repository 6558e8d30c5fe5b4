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

// IsInAny reports whether path is one of dirs, or below one.
func IsInAny(path string, dirs []string) bool {
	return slices.ContainsFunc(dirs, func(dir string) bool { return strings.HasPrefix(path+"/", dir+"/") })
}

// IsVolume reports whether the mount is a volume; see Mount.
func (m Mount) IsVolume() bool {
	isVolumeByDefault := !m.MustExist && !m.ReadOnly && !m.Copy
	return m.Volume || isVolumeByDefault
}
