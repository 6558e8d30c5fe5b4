package fsm

import (
	"fmt"
	"path"
	"slices"
	"strings"
)

// Mount is a bind mount of a host directory or file, which the node must allow. It is read-only
// unless Writable is set.
type Mount struct {
	Source   string `json:"source" yaml:"source"`
	Target   string `json:"target" yaml:"target"`
	Writable bool   `json:"writable,omitempty" yaml:"writable,omitempty"`
}

const maxMounts = 32

// checkMounts validates the mounts and bundles of a spec.
func (s Spec) checkMounts(check func(ok bool, key string, value any, want string)) {
	check(len(s.Mounts) <= maxMounts, "mounts", len(s.Mounts), fmt.Sprintf("at most %d entries", maxMounts))
	absolute := func(p string) bool {
		return strings.HasPrefix(p, "/") && path.Clean(p) == p && p != "/" && !strings.ContainsAny(p, "\x00\r\n")
	}
	for i, m := range s.Mounts {
		key := fmt.Sprintf("mounts[%d]", i)
		check(absolute(m.Source), key+".source", fmt.Sprintf("%q", m.Source), "an absolute host path such as /srv/pictures")
		taken := slices.ContainsFunc(s.Mounts[:i], func(o Mount) bool { return o.Target == m.Target }) ||
			slices.ContainsFunc(s.Volumes, func(v Volume) bool { return path.Clean(v.Target) == m.Target }) || slices.Contains(s.Tmpfs, m.Target)
		check(absolute(m.Target) && !taken, key+".target", fmt.Sprintf("%q", m.Target),
			"an unused absolute path in the container, such as /pictures")
	}
	s.checkBundles(check)
}
