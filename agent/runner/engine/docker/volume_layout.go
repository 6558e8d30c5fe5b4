package docker

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"orch/agent/runner/engine"
)

// VolumeConfig tells a Docker engine where to keep the data of an image's VOLUME instructions.
type VolumeConfig struct {
	// Dir is the volume directory. The engine makes it inaccessible to other users when it creates
	// a volume, and reserves the names .links, .binds, .adopted and .seed-* in it.
	Dir string
	// KeepIn returns the directory, relative to Dir, that keeps the VOLUMEs of the container with
	// these labels. If it returns "", they are anonymous volumes that are deleted with the container.
	KeepIn func(labels map[string]string) string
	Logger *slog.Logger
	// Seeded is called with the path of a new volume and a directory that has its files from the
	// image. The first call comes before that path exists. It may be nil.
	Seeded func(volume, files string) error
	// HasData reports whether a directory of KeepIn differs from what Seeded was given. It may be nil.
	HasData func(dir string) bool
}

func (c VolumeConfig) keepDir(labels map[string]string) string {
	if c.KeepIn == nil {
		return ""
	}
	if dir := c.KeepIn(labels); dir != "" {
		return filepath.Join(c.Dir, dir)
	}
	return ""
}

func (c VolumeConfig) log() *slog.Logger {
	if c.Logger == nil {
		return slog.New(slog.DiscardHandler)
	}
	return c.Logger
}

// Docker mounts an anonymous volume on every VOLUME that is not exactly the target of another
// mount, and this cannot be turned off. Binding a subdirectory of the declared volume there would
// be unsafe, because a container can replace that subdirectory with a link to any host path.
//
// Instead, such a VOLUME gets a placeholder tmpfs, and the declared volume is mounted over it.
// Docker mounts in the order of path depth, so the volume's target is written as a longer path to
// the same place: /.orch/root/var/lib/store, where /.orch/root is a read-only link to "/".
const (
	linksDir    = ".links"
	linksTarget = "/.orch"
	rootLink    = "root"
)

// volumeLayout is what is mounted in one container, including the VOLUMEs of its image.
type volumeLayout struct {
	mounts []engine.Mount
	tmpfs  []string
	// imageVolumes are all VOLUMEs of the image. nested are those that lie inside a volume.
	imageVolumes []string
	nested       []nestedVolume
}

// nestedVolume is a VOLUME of the image below the target of a volume.
type nestedVolume struct {
	volume engine.Mount
	target string
}

// subpath is its path relative to the volume's directory.
func (n nestedVolume) subpath() string {
	return strings.TrimPrefix(n.target, path.Clean(n.volume.Target)+"/")
}

func isBelow(target, dir string) bool { return strings.HasPrefix(target, path.Clean(dir)+"/") }

// imageVolumePaths returns the VOLUMEs of an image's configuration as sorted absolute paths.
func imageVolumePaths(volumes map[string]struct{}) []string {
	var paths []string
	for target := range volumes {
		paths = append(paths, path.Join("/", target))
	}
	slices.Sort(paths)
	return slices.Compact(paths)
}

// covers reports whether something is mounted exactly at target.
func (l volumeLayout) covers(target string) bool {
	return slices.Contains(l.tmpfs, target) || slices.ContainsFunc(l.mounts, func(m engine.Mount) bool { return path.Clean(m.Target) == target })
}

// enclosingVolume returns the nearest mount above target, if that is a volume.
func (l volumeLayout) enclosingVolume(target string) (nestedVolume, bool) {
	for dir := path.Dir(target); dir != "/" && !slices.Contains(l.tmpfs, dir); dir = path.Dir(dir) {
		if i := slices.IndexFunc(l.mounts, func(m engine.Mount) bool { return path.Clean(m.Target) == dir }); i >= 0 {
			return nestedVolume{l.mounts[i], target}, l.mounts[i].IsVolume()
		}
	}
	return nestedVolume{}, false
}

// keptMount returns the mount in keepDir for the VOLUME at target. The hash distinguishes /a/b from
// /a-b.
func keptMount(keepDir, target string) engine.Mount {
	name := strings.ReplaceAll(strings.TrimLeft(target, "/."), "/", "-")
	sum := sha256.Sum256([]byte(target))
	return engine.Mount{Source: filepath.Join(keepDir, fmt.Sprintf("%.48s-%x", name, sum[:4])), Target: target}
}

// dockerMounts returns the bind mounts and tmpfs paths to give to Docker. links is the directory
// that makeLinks has prepared; it is only used if a VOLUME is nested.
func (l volumeLayout) dockerMounts(links string) (binds []engine.Mount, tmpfs []string) {
	if len(l.nested) == 0 {
		return l.mounts, l.tmpfs
	}

	// A volume with a nested VOLUME is mounted late, and so is everything below it.
	mountedLate := func(target string) bool {
		return slices.ContainsFunc(l.mounts, func(m engine.Mount) bool {
			return m.IsVolume() && isBelow(target+"/", m.Target) &&
				slices.ContainsFunc(l.nested, func(n nestedVolume) bool { return isBelow(n.target, m.Target) })
		})
	}

	depth := 0
	for _, target := range l.imageVolumes {
		if mountedLate(target) {
			tmpfs = append(tmpfs, target)
			depth = max(depth, strings.Count(target, "/"))
		}
	}

	lateTarget := func(target string) string {
		if !mountedLate(target) {
			return target
		}
		return strings.Repeat(linksTarget+"/"+rootLink, (depth+1)/2) + target // each repetition adds two levels
	}

	binds = []engine.Mount{{Source: links, Target: linksTarget, ReadOnly: true}}
	for _, m := range l.mounts {
		m.Target = lateTarget(m.Target)
		binds = append(binds, m)
	}

	for _, target := range l.tmpfs {
		tmpfs = append(tmpfs, lateTarget(target))
	}

	return binds, tmpfs
}

// withoutLinks returns the path that a target from dockerMounts leads to.
func withoutLinks(target string) string {
	for prefix := linksTarget + "/" + rootLink; isBelow(target, prefix); {
		target = target[len(prefix):]
	}
	return target
}

// makeLinks creates the directory that is mounted at linksTarget.
func makeLinks(dir string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	if err := os.Symlink("..", filepath.Join(dir, rootLink)); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return nil
}
