package fsm

import (
	"fmt"
	"path"
	"slices"
	"strings"
)

// Mount is a folder or file of the machine, where its node allows that. It is only read, unless it
// is Writable.
type Mount struct {
	Source   string `json:"source" yaml:"source"`
	Target   string `json:"target" yaml:"target"`
	Writable bool   `json:"writable,omitempty" yaml:"writable,omitempty"`
}

const maxMounts = 32

// checkMounts finds what is wrong with the mounts of a spec.
func (s Spec) checkMounts(check func(ok bool, key string, value any, want string)) {
	check(len(s.Mounts) <= maxMounts, "mounts", fmt.Sprintf("a list of %d", len(s.Mounts)), fmt.Sprintf("at most %d", maxMounts))
	absolute := func(p string) bool {
		return strings.HasPrefix(p, "/") && path.Clean(p) == p && p != "/" && !strings.ContainsAny(p, "\x00\r\n")
	}
	for i, m := range s.Mounts {
		key := fmt.Sprintf("mounts[%d]", i)
		check(absolute(m.Source), key+".source", fmt.Sprintf("%q", m.Source), "a whole path of the machine, such as /srv/pictures, which orchd is told to allow")
		taken := slices.ContainsFunc(s.Mounts[:i], func(o Mount) bool { return o.Target == m.Target }) ||
			slices.ContainsFunc(s.Volumes, func(v Volume) bool { return path.Clean(v.Target) == m.Target }) || slices.Contains(s.Tmpfs, m.Target)
		check(absolute(m.Target) && !taken, key+".target", fmt.Sprintf("%q", m.Target), "a whole path in the container, such as /pictures, where nothing else is mounted")
	}
}
