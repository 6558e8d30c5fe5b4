package appspec

import (
	"path"
	"strings"
)

// UnsavedMount is a writable bind mount of a Compose file that keeps nothing when its container is replaced, although
// the file does not ask for that: source code that is left out, or a copy.
type UnsavedMount struct {
	Source string // as in the file, such as ./conf
	Target string // absolute path in the container
}

// UnsavedMounts has a line SOURCE:TARGET for each mount. It is a string, so that SpecMarks are comparable.
type UnsavedMounts string

// maxUnsavedMounts allows as many source mounts as copies.
const maxUnsavedMounts = 2 * maxBundles

// With returns the list with one more mount.
func (l UnsavedMounts) With(m UnsavedMount) UnsavedMounts {
	return l + UnsavedMounts(m.Source+":"+m.Target+"\n")
}

// List returns the mounts. It skips malformed lines, and those that repeat a target.
func (l UnsavedMounts) List() (mounts []UnsavedMount) {
	seen := map[string]bool{}
	for line := range strings.Lines(string(l)) {
		source, target, found := strings.Cut(strings.TrimSuffix(line, "\n"), ":/")
		target = path.Clean("/" + target)
		if !found || target == "/" || seen[target] {
			continue
		}

		seen[target] = true
		mounts = append(mounts, UnsavedMount{Source: source, Target: target})
		if len(mounts) == maxUnsavedMounts {
			break
		}
	}
	return mounts
}
