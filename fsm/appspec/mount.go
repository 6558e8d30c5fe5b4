package appspec

import (
	"fmt"
	"path"
	"slices"
	"strings"

	"orch/fsm/lazyregexp"
)

// Mount is a bind mount of a host directory or file, which the node must allow. It is read-only
// unless Writable is set.
type Mount struct {
	Source   string `json:"source" yaml:"source"`
	Target   string `json:"target" yaml:"target"`
	Writable bool   `json:"writable,omitempty" yaml:"writable,omitempty"`
}

// SharesWrites reports whether both mounts can write to one file: their paths are equal, or one is below the other.
func (m Mount) SharesWrites(other Mount) bool {
	return m.Writable && other.Writable && (isAtOrBelow(m.Source, other.Source) || isAtOrBelow(other.Source, m.Source))
}

// WritesBelow reports whether the service can write to everything at and below a host path.
func (s Spec) WritesBelow(hostPath string) bool {
	return slices.ContainsFunc(s.Mounts, func(m Mount) bool { return m.Writable && isAtOrBelow(hostPath, m.Source) })
}

func isAtOrBelow(name, dir string) bool {
	return strings.HasPrefix(path.Clean(name)+"/", strings.TrimSuffix(path.Clean(dir), "/")+"/")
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

// Bundle is a directory or file that is mounted into a container. The nodes store its content
// outside the log, by digest. A container mounts a copy of it.
type Bundle struct {
	Target string `json:"target" yaml:"target"` // absolute path in the container
	Digest string `json:"digest" yaml:"digest"` // sha256:HEX of its archive
	// Writable lets the container change its copy. Changes are lost with the container.
	Writable bool `json:"writable,omitempty" yaml:"writable,omitempty"`
}

const maxBundles = 64

var bundleDigestRE = lazyregexp.New(`^sha256:[0-9a-f]{64}$`)

// IsBundleDigest reports whether digest is well-formed, and thus safe as a file name.
func IsBundleDigest(digest string) bool { return bundleDigestRE.MatchString(digest) }

// checkBundles validates the bundles of a spec.
func (s Spec) checkBundles(check func(ok bool, key string, value any, want string)) {
	check(len(s.Bundles) <= maxBundles, "bundles", len(s.Bundles), fmt.Sprintf("at most %d entries", maxBundles))

	used := slices.Clone(s.Tmpfs)
	for _, v := range s.Volumes {
		used = append(used, path.Clean(v.Target))
	}
	for _, f := range s.Files {
		used = append(used, f.Target)
	}
	for _, m := range s.Mounts {
		used = append(used, m.Target)
	}

	for i, b := range s.Bundles[:min(len(s.Bundles), maxBundles)] {
		key := fmt.Sprintf("bundles[%d]", i)
		absolute := path.IsAbs(b.Target) && path.Clean(b.Target) == b.Target && b.Target != "/" && !strings.ContainsAny(b.Target, ":\x00")
		check(absolute && !slices.Contains(used, b.Target), key+".target", fmt.Sprintf("%q", b.Target),
			"an unused absolute path in the container, such as /etc/nginx/conf.d")
		check(IsBundleDigest(b.Digest), key+".digest", fmt.Sprintf("%q", b.Digest), "sha256: and 64 hexadecimal digits")
		used = append(used, b.Target)
	}
}
