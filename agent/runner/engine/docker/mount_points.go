package docker

import (
	"os"
	"path"
	"slices"
	"strings"

	"orch/agent/runner/engine"
)

// makeMountPoints creates the mount points that lie inside read-only directories, where Docker
// cannot create them. Host paths from the spec are left alone. Errors are ignored, because Docker
// reports a mount point that is still missing.
func (l volumeLayout) makeMountPoints() {
	inner := slices.Clone(l.mounts)
	for _, target := range l.tmpfs {
		inner = append(inner, engine.Mount{Target: target})
	}
	for _, outer := range l.mounts {
		for _, m := range inner {
			if outer.ReadOnly && !outer.MustExist && isBelow(m.Target, outer.Target) {
				info, err := os.Stat(m.Source)
				makeMountPoint(outer.Source, strings.TrimPrefix(m.Target, path.Clean(outer.Target)+"/"), err == nil && !info.IsDir())
			}
		}
	}
}

func makeMountPoint(dir, name string, isFile bool) {
	root, err := os.OpenRoot(dir) // a container may have put links there
	if err != nil {
		return
	}
	defer root.Close()
	for i, c := range name + "/" {
		if c == '/' && (i < len(name) || !isFile) && root.Mkdir(name[:i], 0o755) == nil {
			_ = root.Chmod(name[:i], 0o755) // regardless of the umask
		}
	}
	if f, err := root.OpenFile(name, os.O_CREATE|os.O_EXCL, 0o644); err == nil {
		f.Close()
	}
}

// mountAt returns the mount at target, or the zero value.
func (l volumeLayout) mountAt(target string) engine.Mount {
	if i := slices.IndexFunc(l.mounts, func(m engine.Mount) bool { return m.Target == target }); i >= 0 {
		return l.mounts[i]
	}
	return engine.Mount{}
}
